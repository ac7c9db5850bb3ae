//! The log, on stderr.

mod log_writer;

use std::fmt;
use std::io::{self, IsTerminal as _, Write};
use std::sync::Arc;

use evermind_process::escape;
use evermind_process::exit::Failure;
use evermind_process::stderr::Stderr;
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::fmt::format::{DefaultFields, FormatFields, Writer};
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{EnvFilter, Registry, reload};

use self::log_writer::LogWriter;
use crate::settings::LogFormat;

/// The level of the running log.
pub(crate) struct LogLevel(reload::Handle<EnvFilter, Registry>);

impl LogLevel {
    pub(crate) fn set(&self, level: &str) -> Result<(), Failure> {
        let changed = self.0.reload(filter(level)?);
        changed.map_err(|error| Failure::caused_by("cannot change the log level", &error))
    }
}

/// Parses the value of `--log-level`.
pub(crate) fn filter(level: &str) -> Result<EnvFilter, Failure> {
    // `EnvFilter` would take a mistyped level for a module name and silence everything else.
    let is_valid = |part: &str| {
        part.contains('=') || (!part.is_empty() && part.parse::<LevelFilter>().is_ok())
    };
    if !level.split(',').all(is_valid) {
        return Err(Failure::usage(format!("invalid --log-level {level:?}"))
            .hint("use off, error, warn, info, debug or trace; or, for example, info,evermind_raft=debug"));
    }
    EnvFilter::try_new(quiet_openraft(level)).map_err(|error| {
        Failure::usage(format!("invalid --log-level {level:?}: {error}"))
            .hint("example: --log-level debug, or --log-level info,evermind_raft=debug")
    })
}

pub(crate) fn start(format: LogFormat, level: &str) -> Result<LogLevel, Failure> {
    let (filter, handle) = reload::Layer::new(filter(level)?);
    let log = Registry::default().with(filter);
    // A failed write must not cause another write.
    let lines = tracing_subscriber::fmt::layer().log_internal_errors(false);
    let failed = |error: &dyn fmt::Display| Failure::new(format!("cannot start logging: {error}"));
    let started = match format {
        LogFormat::Json => {
            let lines = lines.json().flatten_event(true);
            let writer = LogWriter::start(EscapedJson(Stderr)).map_err(|error| failed(&error))?;
            log.with(lines.with_writer(Arc::new(writer))).try_init()
        }
        LogFormat::Text => {
            let lines = lines.with_ansi(io::stderr().is_terminal());
            let lines = lines.fmt_fields(EscapedFields);
            let writer = LogWriter::start(Stderr).map_err(|error| failed(&error))?;
            log.with(lines.with_writer(Arc::new(writer))).try_init()
        }
    };
    started.map_err(|error| failed(&error))?;
    Ok(LogLevel(handle))
}

/// Escapes the message and fields of a text log line, but not its colour codes.
struct EscapedFields;

impl<'w> FormatFields<'w> for EscapedFields {
    fn format_fields<R: RecordFields>(&self, mut writer: Writer<'w>, fields: R) -> fmt::Result {
        let mut text = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut text), fields)?;
        writer.write_str(&escape::line(&text))
    }
}

/// A writer that escapes control and invisible characters in JSON log lines. `tracing` passes a
/// whole line to each `write` call, so no UTF-8 character is split.
struct EscapedJson<W>(W);

impl<W: Write> Write for EscapedJson<W> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let escaped = escape::lines(&String::from_utf8_lossy(line));
        self.0.write_all(escaped.as_bytes())?;
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

/// Extends the log filter `level` to hide openraft's noisy lines about unreachable peers and about
/// messages that arrive after shutdown. The node logs both conditions itself.
fn quiet_openraft(level: &str) -> String {
    match level {
        "error" | "info" | "warn" => {
            format!("{level},openraft=error,openraft::raft=off")
        }
        level => level.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_mistyped_level_is_refused_in_any_position() {
        for level in ["", "inf", "inf,", "inf,evermind_raft=debug"] {
            assert!(super::filter(level).is_err(), "{level}");
        }
        assert!(super::filter("info,evermind_raft=debug").is_ok());
    }
}
