<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>rmq</groupId><artifactId>interop-spring-2.3.4</artifactId><version>1</version>
  <dependencies>
    <dependency><groupId>org.apache.rocketmq</groupId><artifactId>rocketmq-spring-boot-starter</artifactId><version>2.3.4</version></dependency>
  </dependencies>
</project>
