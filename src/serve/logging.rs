//! The log, on stderr.

use std::io::IsTerminal as _;
use std::sync::Arc;

use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::LevelFilter;

use super::log_writer::LogWriter;
use super::settings::LogFormat;
use crate::cli::exit::Failure;
use crate::cli::stderr::Stderr;

/// Starts logging for the whole process.
pub(super) fn start(format: LogFormat, level: &str) -> Result<(), Failure> {
    // `EnvFilter` would take a mistyped level for a module name and silence everything else.
    if !level.contains(['=', ',']) && level.parse::<LevelFilter>().is_err() {
        return Err(Failure::usage(format!("invalid --log-level {level:?}"))
            .hint("use off, error, warn, info, debug or trace; or, for example, info,evermind_raft=debug"));
    }
    let filter = EnvFilter::try_new(quiet_openraft(level)).map_err(|error| {
        Failure::usage(format!("invalid --log-level {level:?}: {error}"))
            .hint("example: --log-level debug, or --log-level info,evermind_raft=debug")
    })?;
    let writer = LogWriter::start(Stderr)
        .map_err(|error| Failure::new(format!("cannot start logging: {error}")))?;
    let lines = tracing_subscriber::fmt()
        .with_env_filter(filter)
        // A failed write must not cause another write.
        .log_internal_errors(false)
        .with_writer(Arc::new(writer));
    let started = match format {
        LogFormat::Json => lines.json().flatten_event(true).try_init(),
        LogFormat::Text => lines.with_ansi(std::io::stderr().is_terminal()).try_init(),
    };
    started.map_err(|error| Failure::new(format!("cannot start logging: {error}")))
}

/// The node itself logs an unreachable peer, once a minute; openraft would log it twenty times per
/// second. `openraft::raft` logs an error for every message that arrives after consensus has ended,
/// as at a clean stop. Its callers get these errors too, and the node logs why it stops.
fn quiet_openraft(level: &str) -> String {
    match level {
        "error" | "info" | "warn" => {
            format!("{level},openraft=error,openraft::raft=off")
        }
        level => level.to_owned(),
    }
}
