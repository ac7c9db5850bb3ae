//! Passes the panic of a task on to the thread of the simulation.
//!
//! tokio's `UnhandledPanic::ShutdownRuntime` cannot do that: it aborts the process if a task wakes
//! another while it is dropped, as the owner of a `JoinSet` does.

use std::cell::Cell;
use std::panic;
use std::sync::Once;

thread_local! {
    static FIRST: Cell<Option<String>> = const { Cell::new(None) };
}

/// Calls `run`, and then repeats the first panic that a runtime has caught meanwhile.
pub(super) fn propagate(run: impl FnOnce()) {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let print = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            FIRST.set(FIRST.take().or_else(|| Some(info.to_string())));
            print(info);
        }));
    });
    FIRST.set(None);
    run();
    if let Some(message) = FIRST.take() {
        panic::resume_unwind(Box::new(message));
    }
}

#[cfg(test)]
mod tests {
    #[test]
    #[should_panic(expected = "of the task")]
    fn a_panic_reaches_the_caller_with_its_message() {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .build()
            .unwrap();
        let task = runtime.spawn(async { panic!("the message of the task") });
        super::propagate(|| drop(runtime.block_on(task)));
    }
}
