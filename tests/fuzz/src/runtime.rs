//! A single-threaded runtime for all inputs.

use std::cell::RefCell;

use tokio::runtime::{Builder, Runtime};

thread_local! {
    /// Reused for all inputs: creating a runtime takes longer than most of them.
    static RUNTIME: RefCell<Runtime> = RefCell::new(make());
}

fn make() -> Runtime {
    // Time is paused and advances only when all tasks wait: no timeout depends on this machine.
    let mut builder = Builder::new_current_thread();
    builder.enable_time().start_paused(true);
    builder.build().expect("one thread and no sockets")
}

/// Runs a future to completion.
pub fn block_on<F: Future>(future: F) -> F::Output {
    RUNTIME.with(|runtime| runtime.borrow().block_on(future))
}
