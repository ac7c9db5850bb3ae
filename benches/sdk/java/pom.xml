<?xml version="1.0" encoding="UTF-8"?>
<!-- Only lists the dependencies of Client.java; ../languages.mjs compiles it. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>sh.evermind</groupId>
  <artifactId>evermind-sdk-bench</artifactId>
  <version>0.2.0</version>
  <packaging>pom</packaging>

  <dependencies>
    <dependency>
      <groupId>sh.evermind</groupId>
      <artifactId>evermind-sdk</artifactId>
      <version>${project.version}</version>
    </dependency>
    <dependency>
      <groupId>org.redisson</groupId>
      <artifactId>redisson</artifactId>
      <version>4.8.0</version>
    </dependency>
    <dependency>
      <groupId>org.slf4j</groupId>
      <artifactId>slf4j-nop</artifactId>
      <version>2.0.20</version>
    </dependency>
  </dependencies>

  <build>
    <plugins>
      <plugin>
        <artifactId>maven-dependency-plugin</artifactId>
        <version>3.11.0</version>
      </plugin>
    </plugins>
  </build>
</project>
