<!-- SPDX-License-Identifier: Apache-2.0 -->
<!-- Maven only downloads the libraries. SHA256SUMS lists the expected files. -->
<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>example.trefoil</groupId>
  <artifactId>consumer</artifactId>
  <version>1</version>
  <dependencies>
    <dependency>
      <groupId>io.spiffe</groupId>
      <artifactId>java-spiffe-core</artifactId>
      <version>0.10.1</version>
    </dependency>
    <dependency>
      <groupId>io.spiffe</groupId>
      <artifactId>grpc-netty-linux</artifactId>
      <version>0.10.1</version>
    </dependency>
  </dependencies>
</project>
