<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>interop</groupId><artifactId>mirror-maker</artifactId><version>1</version>
  <!-- The real MirrorMaker 2. What else it needs comes with Apache Kafka, in ../../pom.xml. -->
  <properties><kafka>4.3.0</kafka></properties>
  <dependencies>
    <dependency><groupId>org.apache.kafka</groupId><artifactId>connect-mirror</artifactId><version>${kafka}</version></dependency>
    <dependency><groupId>org.apache.kafka</groupId><artifactId>connect-mirror-client</artifactId><version>${kafka}</version></dependency>
  </dependencies>
</project>
