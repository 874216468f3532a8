<?xml version="1.0" encoding="UTF-8"?>
<!-- The Java library that the tests of this folder use.  scripts/java.sh fetches it. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>pyro-cluster</groupId>
  <artifactId>pyrolite-client</artifactId>
  <version>0</version>
  <dependencies>
    <dependency>
      <groupId>net.razorvine</groupId>
      <artifactId>pyrolite</artifactId>
      <version>5.1</version>
    </dependency>
    <dependency>
      <groupId>net.razorvine</groupId>
      <artifactId>serpent</artifactId>
      <version>1.40</version>
    </dependency>
  </dependencies>
  <build>
    <plugins>
      <plugin>
        <artifactId>maven-dependency-plugin</artifactId>
        <version>3.8.1</version>
      </plugin>
    </plugins>
  </build>
</project>
