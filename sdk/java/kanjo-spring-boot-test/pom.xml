<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>org.kanjo</groupId>
    <artifactId>kanjo-parent</artifactId>
    <version>0.1.0</version>
  </parent>
  <artifactId>kanjo-spring-boot-test</artifactId>
  <description>@KanjoTest, which runs a Spring Boot test against a real Kanjo node</description>

  <dependencies>
    <dependency>
      <groupId>org.kanjo</groupId>
      <artifactId>kanjo-sdk</artifactId>
      <version>${project.version}</version>
    </dependency>
    <dependency>
      <groupId>org.springframework.boot</groupId>
      <artifactId>spring-boot-starter-test</artifactId>
    </dependency>
  </dependencies>
</project>
