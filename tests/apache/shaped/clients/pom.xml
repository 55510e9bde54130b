<!-- tests/apache/run sets the property `rocketmq` to a version of the Java SDK. -->
<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>rmq</groupId><artifactId>shapes</artifactId><version>1</version>
  <profiles>
    <profile>
      <id>sdk</id>
      <dependencies>
        <dependency><groupId>org.apache.rocketmq</groupId><artifactId>rocketmq-client-java</artifactId><version>${rocketmq}</version></dependency>
      </dependencies>
    </profile>
  </profiles>
</project>
