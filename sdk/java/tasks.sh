#!/usr/bin/env bash
# The entry point for CI: tasks.sh lint | test | nightly | hosts | release PHASE | driver | overload | counter | format. Needs JDK 25 and Maven 3.10.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"
# For the clusters of the tests, as in tests/harness/src/worker_threads.rs.
export EVERMIND_WORKER_THREADS=${EVERMIND_WORKER_THREADS:-4,1,2}

repository=$HOME/.m2/repository
json=$repository/com/grack/nanojson/1.10/nanojson-1.10.jar
http=$repository/org/apache/httpcomponents/core5/httpcore5/5.5.1/httpcore5-5.5.1.jar
libraries=$json:$http
# Short-lived JVMs do not repay the optimizing compiler or a concurrent collector.
quick=(-XX:TieredStopAtLevel=1 -XX:+UseSerialGC -XX:-UsePerfData)

maven() {
  mvn --batch-mode --quiet -Dstyle.color=never -Dmaven.repo.local="$repository" "$@" >&2
}

# Compiles the client and the sources in the directory $2 into the jar $1, unless it is current.
# Plain javac takes a fraction of Maven's time.
build_jar() {
  local jar=$1 sources sum
  mapfile -t sources < <(find evermind-sdk/src/main/java/sh "$2" -name '*.java' | sort)
  sum=$({ java -version 2>&1 && pwd && cat tasks.sh "${sources[@]}"; } | cksum)
  [[ -f $json && -f $http ]] || maven --projects evermind-sdk compile
  [[ -f $jar.sum && $(<"$jar.sum") == "$sum" ]] && return
  rm -rf "$jar" "$jar".*
  mkdir -p "$jar.classes"
  javac "${quick[@]/#/-J}" -proc:none -XDstringConcat=inline -cp "$libraries" \
    -d "$jar.classes" "${sources[@]}" >&2
  jar "${quick[@]/#/-J}" --create --no-compress --file "$jar" -C "$jar.classes" .
  echo "$sum" >"$jar.sum"
}

driver() {
  local jar=$PWD/target/driver.jar
  build_jar "$jar" conformance/src/main/java
  # The JVM's own warnings would go to stdout.
  local java=(java "${quick[@]}" -Xlog:disable -Xss512k -cp "$jar:$libraries")
  # A class data archive more than halves the cost of each start. A call to a closed port loads
  # most of the classes.
  if [[ ! -f $jar.jsa ]]; then
    {
      echo '{"id":"c","op":"connect","endpoints":["http://127.0.0.1:1"],"apiKey":"k"}'
      echo '[{"id":"a","op":"lock","key":"a"},{"id":"b","op":"lock","key":"b"}]'
      sleep 1
      echo '{"id":"e","op":"close"}'
    } | "${java[@]}" -XX:ArchiveClassesAtExit="$jar.jsa" sh.evermind.Driver >/dev/null
  fi
  printf '%s\n' "${java[@]}" -XX:SharedArchiveFile="$jar.jsa" sh.evermind.Driver
}

overload() {
  local jar=$PWD/target/driver.jar
  build_jar "$jar" conformance/src/main/java
  printf '%s\n' java "${quick[@]}" -Xlog:disable -Xss512k -cp "$jar:$libraries" sh.evermind.Overload
}

counter() {
  local jar=$PWD/target/counter.jar
  local jdbc=$repository/org/postgresql/postgresql/42.7.15/postgresql-42.7.15.jar
  [[ -f $jdbc ]] || maven --projects fencing --also-make test-compile
  build_jar "$jar" fencing/src/main/java
  printf '%s\n' java "${quick[@]}" -Xlog:disable -cp "$jar:$libraries:$jdbc" fencing.Worker
}

run_tests() {
  rm -rf ./*/target/surefire-reports
  maven test "$@"
  awk '/^Tests run:/ { run += $3; failed += $5 + $7; skipped += $9 }
    END { printf "%d passed, %d failed, %d skipped\n", run - failed - skipped, failed, skipped
      exit run == 0 || skipped > 0 }' ./*/target/surefire-reports/*.txt
}

# Tests the integrations with an old and the newest version of their frameworks.
hosts() {
  local options=(--activate-profiles hosts --projects 'hosts,evermind-opentelemetry' --also-make
    -Dtest='sh/evermind/hosts/*Test,sh/evermind/opentelemetry/*Test' -Dsurefire.failIfNoSpecifiedTests=false)
  run_tests "${options[@]}" -Dboot.version=3.5.16 -Dshedlock.version=6.10.0
  run_tests "${options[@]}" -Dopentelemetry.version=1.69.1
}

# Builds the published modules for Maven Central, up to a phase: `verify`, or `deploy` to upload.
release() {
  local modules=(evermind-*) IFS=,
  maven --activate-profiles release --projects "${modules[*]}" --also-make -Dmaven.test.skip "$@"
}

# These modules have large dependencies, so only `nightly` checks them.
default_modules=(--projects '!evermind-spring-boot-starter,!evermind-opentelemetry')

case ${1:-} in
  lint) maven "${default_modules[@]}" spotless:check test-compile ;;
  format) maven --activate-profiles hosts spotless:apply ;;
  test) run_tests "${default_modules[@]}" ;;
  nightly)
    maven --activate-profiles hosts spotless:check
    release verify -Dgpg.skip
    hosts
    run_tests -DexcludedGroups=
    ;;
  hosts) hosts ;;
  release) release "${@:2}" ;;
  driver) driver ;;
  overload) overload ;;
  counter) counter ;;
  *)
    echo "usage: $0 lint | test | nightly | hosts | release PHASE | driver | overload | counter | format" >&2
    exit 2
    ;;
esac
