//! The runtime and the stack on which an input runs.

use std::thread;

use tokio::runtime::Builder;

/// Runs a future to completion, and drops the tasks that it has spawned. A task that outlived its
/// input would make libFuzzer search the whole heap for leaks.
pub(crate) fn block_on<F: Future>(future: F) -> F::Output {
    // Time is paused and advances only when all tasks wait: no timeout depends on this machine.
    let mut builder = Builder::new_current_thread();
    builder.enable_time().start_paused(true);
    let runtime = builder.build().expect("one thread and no sockets");
    runtime.block_on(future)
}

/// Runs `work` with the stack size of a node's worker threads. The main thread has 4 times as much.
pub(crate) fn on_worker_stack(work: impl FnOnce() + Send) {
    let builder = thread::Builder::new().stack_size(2 << 20);
    thread::scope(|scope| {
        let worker = builder.spawn_scoped(scope, work).expect("a thread");
        // Unlike the scope, this also waits until the thread has freed its memory.
        worker.join().expect("a panic aborts");
    });
}
