<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>interop</groupId><artifactId>local-tiered-storage</artifactId><version>1</version>
  <!-- Apache Kafka ships LocalTieredStorage only among its tests. -->
  <dependencies>
    <dependency><groupId>org.apache.kafka</groupId><artifactId>kafka-storage</artifactId><version>4.3.0</version><classifier>test</classifier></dependency>
  </dependencies>
</project>
