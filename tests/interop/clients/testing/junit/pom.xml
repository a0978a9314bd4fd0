<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>interop</groupId><artifactId>junit</artifactId><version>1</version>
  <!-- This jar holds JUnit and its launcher. Apache Kafka's jars supply the client. -->
  <dependencies>
    <dependency><groupId>org.junit.platform</groupId><artifactId>junit-platform-console-standalone</artifactId><version>6.1.3</version></dependency>
  </dependencies>
</project>
