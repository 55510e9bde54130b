<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>rmq</groupId><artifactId>interop-grpc-starter</artifactId><version>1</version>
  <dependencies>
    <dependency><groupId>org.apache.rocketmq</groupId><artifactId>rocketmq-v5-client-spring-boot-starter</artifactId><version>2.3.1</version></dependency>
    <!-- Only for the class Check. -->
    <dependency><groupId>org.apache.rocketmq</groupId><artifactId>rocketmq-client</artifactId><version>4.9.7</version></dependency>
  </dependencies>
</project>
