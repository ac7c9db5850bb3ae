//! Removes mounts, namespaces and tracers when a signal terminates this process. Nodes exit on
//! their own when their stdin closes.

use std::process::exit;
use std::sync::{Mutex, PoisonError};

use tokio::signal::unix::{SignalKind, signal};

use crate::system::tool;

type Undo = (String, Vec<String>);
static LIST: Mutex<Vec<Undo>> = Mutex::new(Vec::new());

fn undo(program: &str, arguments: &[&str]) -> Undo {
    let arguments = arguments.iter().map(ToString::to_string).collect();
    (program.to_owned(), arguments)
}

/// Registers a command to run if a signal terminates this process.
pub(crate) fn register(program: &str, arguments: &[&str]) {
    let mut list = LIST.lock().unwrap_or_else(PoisonError::into_inner);
    list.push(undo(program, arguments));
}

pub(crate) fn unregister(program: &str, arguments: &[&str]) {
    let gone = undo(program, arguments);
    let mut list = LIST.lock().unwrap_or_else(PoisonError::into_inner);
    list.retain(|undo| *undo != gone);
}

/// Makes SIGINT and SIGTERM run the registered commands, newest first, and then exit.
pub(crate) fn on_signals() {
    std::thread::spawn(|| {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .expect("a runtime for signals");
        runtime.block_on(async {
            let mut interrupt = signal(SignalKind::interrupt()).expect("SIGINT can be handled");
            let mut terminate = signal(SignalKind::terminate()).expect("SIGTERM can be handled");
            tokio::select! {
                _ = interrupt.recv() => {}
                _ = terminate.recv() => {}
            }
        });
        let mut list = LIST.lock().unwrap_or_else(PoisonError::into_inner);
        while let Some((program, arguments)) = list.pop() {
            let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
            let _ = tool::attempt(&program, &arguments);
        }
        exit(130);
    });
}
