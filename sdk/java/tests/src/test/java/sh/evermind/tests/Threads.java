package sh.evermind.tests;

import java.nio.file.Path;
import java.util.concurrent.Callable;
import java.util.concurrent.FutureTask;

/** Runs work in other threads and JVMs. The global timeout of each test bounds all waits. */
final class Threads {
  private Threads() {}

  /** A task and its thread. */
  record Running<T>(Thread thread, FutureTask<T> result) {}

  static <T> Running<T> start(Callable<T> task) {
    FutureTask<T> result = new FutureTask<>(task);
    Thread thread = new Thread(result, "test");
    thread.start();
    return new Running<>(thread, result);
  }

  static <T> T inOtherThread(Callable<T> task) throws Exception {
    return start(task).result().get();
  }

  static void until(Callable<Boolean> condition) throws Exception {
    while (!condition.call()) {
      Thread.sleep(10);
    }
  }

  static ProcessBuilder java(String mainClass) {
    String java = Path.of(System.getProperty("java.home"), "bin", "java").toString();
    String classPath = System.getProperty("java.class.path");
    return new ProcessBuilder(java, "-XX:TieredStopAtLevel=1", "-cp", classPath, mainClass)
        .redirectErrorStream(true);
  }
}
