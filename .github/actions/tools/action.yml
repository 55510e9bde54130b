name: Install the languages of the clients
description: Installs the versions that the checks with real clients need. Those of the runner are older. Go updates itself to the version in go.mod.

runs:
  using: composite
  steps:
    - shell: bash
      env:
        MAVEN: 3.10.3
      # Not in the checkout, where Maven would leave a folder.
      working-directory: ${{ runner.temp }}
      run: |
        conda create -y -q -p "$RUNNER_TEMP/tools" --override-channels -c conda-forge openjdk=25 python=3.15 nodejs=26
        mvn -q -B dependency:unpack "-Dartifact=org.apache.maven:apache-maven:$MAVEN:tar.gz:bin" "-DoutputDirectory=$RUNNER_TEMP"
        printf '%s\n' "$RUNNER_TEMP/tools/bin" "$RUNNER_TEMP/apache-maven-$MAVEN/bin" >>"$GITHUB_PATH"
        echo "JAVA_HOME=$RUNNER_TEMP/tools/lib/jvm" >>"$GITHUB_ENV"
