<?xml version="1.0" encoding="UTF-8"?>
<!-- The Java SDK, its Spring Boot starter and the starter's test support. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <!-- Only for the versions of libraries and plugins: kanjo-sdk does not depend on Spring. -->
  <parent>
    <groupId>org.springframework.boot</groupId>
    <artifactId>spring-boot-dependencies</artifactId>
    <version>4.2.0</version>
    <relativePath/>
  </parent>
  <groupId>org.kanjo</groupId>
  <artifactId>kanjo-parent</artifactId>
  <version>0.1.0</version>
  <packaging>pom</packaging>
  <name>Kanjo for Java</name>
  <description>Clients of Kanjo, a relational ledger for digital money</description>

  <modules>
    <module>kanjo-sdk</module>
    <module>kanjo-spring-boot-test</module>
    <module>kanjo-spring-boot-starter</module>
  </modules>

  <properties>
    <maven.compiler.release>25</maven.compiler.release>
    <maven.compiler.parameters>true</maven.compiler.parameters>
    <project.build.sourceEncoding>UTF-8</project.build.sourceEncoding>
    <!-- Tests that start a node need its binary, so a plain `mvn install` leaves them out. -->
    <excludedGroups>node</excludedGroups>
    <argLine>-XX:TieredStopAtLevel=1</argLine>
  </properties>

  <profiles>
    <profile>
      <id>node</id>
      <activation>
        <property><name>env.KANJO_BINARY</name></property>
      </activation>
      <properties>
        <excludedGroups/>
      </properties>
    </profile>
  </profiles>

  <dependencies>
    <dependency>
      <groupId>org.junit.jupiter</groupId>
      <artifactId>junit-jupiter</artifactId>
      <scope>test</scope>
    </dependency>
    <!-- Surefire would fetch this and its provider when the first test runs, which is without a network. -->
    <dependency>
      <groupId>org.junit.platform</groupId>
      <artifactId>junit-platform-launcher</artifactId>
      <scope>test</scope>
    </dependency>
  </dependencies>

  <build>
    <plugins>
      <plugin>
        <artifactId>maven-compiler-plugin</artifactId>
        <configuration>
          <compilerArgs>
            <arg>-Xlint:all,-processing,-serial,-classfile,-path</arg>
            <arg>-Xdoclint:all,-missing</arg>
          </compilerArgs>
        </configuration>
      </plugin>
      <plugin>
        <artifactId>maven-surefire-plugin</artifactId>
        <dependencies>
          <dependency>
            <groupId>org.apache.maven.surefire</groupId>
            <artifactId>surefire-junit-platform</artifactId>
            <version>${maven-surefire-plugin.version}</version>
          </dependency>
        </dependencies>
      </plugin>
      <!-- The sources carry the Javadoc, including that of the generated types, to the user's IDE. -->
      <plugin>
        <artifactId>maven-source-plugin</artifactId>
        <executions>
          <execution>
            <goals><goal>jar-no-fork</goal></goals>
          </execution>
        </executions>
      </plugin>
    </plugins>
  </build>
</project>
