//! Writes log lines on a dedicated thread, because stderr may be a file on a hung disk.

use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::time::Duration;

/// Maximum number of queued lines. Further lines are dropped.
const QUEUED_MAX: usize = 1_024;

/// Maximum time that a log call waits for its line to be written. Waiting keeps the line from being
/// lost in a crash.
const WAIT_MAX: Duration = Duration::from_millis(100);

/// Queues log lines for a background writer thread. Each `write` takes one line and never fails.
pub(super) struct LogWriter {
    lines: SyncSender<(Vec<u8>, SyncSender<()>)>,
    pending: Arc<AtomicUsize>,
}

impl LogWriter {
    pub(super) fn start(mut output: impl Write + Send + 'static) -> io::Result<Self> {
        let (lines, queue) = sync_channel::<(Vec<u8>, SyncSender<()>)>(QUEUED_MAX);
        let pending = Arc::new(AtomicUsize::new(0));
        let remaining = Arc::clone(&pending);
        std::thread::Builder::new()
            .name("log".into())
            .spawn(move || {
                for (line, written) in queue {
                    let _ = output.write_all(&line);
                    remaining.fetch_sub(1, Ordering::AcqRel);
                    let _ = written.send(());
                }
            })?;
        Ok(Self { lines, pending })
    }
}

impl Write for &LogWriter {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let (written, done) = sync_channel(1);
        let is_first = self.pending.fetch_add(1, Ordering::AcqRel) == 0;
        if self.lines.try_send((line.to_vec(), written)).is_err() {
            self.pending.fetch_sub(1, Ordering::AcqRel);
        } else if is_first {
            // Later lines do not wait, so a hanging output delays the node only once.
            let _ = done.recv_timeout(WAIT_MAX);
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use super::*;

    #[test]
    fn a_hanging_output_blocks_no_caller_and_gets_the_first_lines_later() {
        let (mut reader, output) = io::pipe().unwrap();
        let writer = LogWriter::start(output).unwrap();
        // Far more than the pipe and the queue hold, while nobody reads.
        let lines: Vec<_> = (0..4 * QUEUED_MAX).map(|n| format!("{n:999}\n")).collect();
        for line in &lines {
            (&writer).write_all(line.as_bytes()).unwrap();
        }
        drop(writer);
        let mut text = String::new();
        reader.read_to_string(&mut text).unwrap();
        assert!(text.starts_with(&lines[..QUEUED_MAX].concat()));
        assert!(text.len() < lines.concat().len());
    }
}
