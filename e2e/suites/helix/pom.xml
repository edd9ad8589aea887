<?xml version="1.0" encoding="UTF-8"?>
<!-- Fetches Apache Helix: controller, participant and spectator. Nothing is built with it. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>dev.quorate.e2e</groupId>
  <artifactId>suites-helix</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <dependencies>
    <dependency>
      <groupId>org.apache.helix</groupId>
      <artifactId>helix-core</artifactId>
      <version>1.3.2</version>
    </dependency>
  </dependencies>
</project>
