<project xmlns="http://maven.apache.org/POM/4.0.0">
  <!-- The broker and the tools of the release that the property kafka names. -->
  <modelVersion>4.0.0</modelVersion>
  <groupId>system</groupId><artifactId>apache-kafka</artifactId><version>1</version>
  <properties>
    <scala>2.13</scala>
    <!-- Every release logs to standard error, as ottla does. -->
    <excludeArtifactIds>slf4j-log4j12,slf4j-reload4j,log4j-slf4j-impl</excludeArtifactIds>
  </properties>
  <dependencies>
    <dependency><groupId>org.apache.kafka</groupId><artifactId>kafka_${scala}</artifactId><version>${kafka}</version></dependency>
    <dependency><groupId>org.apache.kafka</groupId><artifactId>kafka-tools</artifactId><version>${kafka}</version></dependency>
    <dependency><groupId>org.slf4j</groupId><artifactId>slf4j-simple</artifactId><version>1.7.36</version></dependency>
  </dependencies>
  <profiles>
    <profile>
      <id>before-2.4</id>
      <properties><scala>2.12</scala></properties>
      <dependencies>
        <!-- The client of their own ZooKeeper resolves no name on Java 17. -->
        <dependency><groupId>org.apache.zookeeper</groupId><artifactId>zookeeper</artifactId><version>3.5.7</version></dependency>
        <dependency><groupId>commons-cli</groupId><artifactId>commons-cli</artifactId><version>1.4</version></dependency>
      </dependencies>
    </profile>
  </profiles>
</project>
