<!-- The remoting client and the tools of Apache RocketMQ 5, and the servers for the suite parity-5-features. -->
<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>rmq</groupId><artifactId>interop-java5</artifactId><version>1</version>
  <properties><rocketmq>5.5.0</rocketmq></properties>
  <dependencies>
    <dependency><groupId>org.apache.rocketmq</groupId><artifactId>rocketmq-namesrv</artifactId><version>${rocketmq}</version></dependency>
    <dependency><groupId>org.apache.rocketmq</groupId><artifactId>rocketmq-container</artifactId><version>${rocketmq}</version></dependency>
    <dependency><groupId>org.apache.rocketmq</groupId><artifactId>rocketmq-tools</artifactId><version>${rocketmq}</version></dependency>
  </dependencies>
</project>
