<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>rmq</groupId><artifactId>interop-cloud-stream</artifactId><version>1</version>
  <dependencies>
    <dependency><groupId>com.alibaba.cloud</groupId><artifactId>spring-cloud-starter-stream-rocketmq</artifactId><version>2023.0.3.3</version></dependency>
  </dependencies>
</project>
