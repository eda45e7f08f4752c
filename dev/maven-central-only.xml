<settings xmlns="http://maven.apache.org/SETTINGS/1.2.0">
  <!-- Disables every repository except Maven Central. -->
  <mirrors>
    <mirror>
      <id>disabled</id>
      <mirrorOf>*,!central</mirrorOf>
      <url>file:///nonexistent</url>
    </mirror>
  </mirrors>
</settings>
