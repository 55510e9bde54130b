<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>rmq</groupId><artifactId>interop-streams</artifactId><version>1</version>
  <dependencies>
    <dependency><groupId>org.apache.rocketmq</groupId><artifactId>rocketmq-streams</artifactId><version>1.1.1</version></dependency>
  </dependencies>
</project>
