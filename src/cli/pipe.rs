//! Reads the output of a child process, which may hang.

use std::io::{self, PipeReader, Read as _};
use std::os::fd::AsFd as _;

use evermind_client::Moment;
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

/// Appends to `output` until the pipe closes. Fails with `TimedOut` if it is silent at `until`.
pub(crate) fn read_to_end(
    reader: &PipeReader,
    output: &mut Vec<u8>,
    bytes_max: usize,
    until: Moment,
) -> io::Result<()> {
    read_until(reader, None, output, bytes_max, until)
}

/// Works like [`read_to_end`], and also stops before the byte `end`.
pub(super) fn read_until(
    mut reader: &PipeReader,
    end: Option<u8>,
    output: &mut Vec<u8>,
    bytes_max: usize,
    until: Moment,
) -> io::Result<()> {
    let mut bytes = [0; 4096];
    while output.len() <= bytes_max {
        let timeout = PollTimeout::try_from(until.left()).unwrap_or(PollTimeout::ZERO);
        match poll(
            &mut [PollFd::new(reader.as_fd(), PollFlags::POLLIN)],
            timeout,
        ) {
            Ok(0) => return Err(io::ErrorKind::TimedOut.into()),
            Ok(_) => {
                let count = reader.read(&mut bytes)?;
                let end_at = bytes[..count].iter().position(|&byte| Some(byte) == end);
                output.extend_from_slice(&bytes[..end_at.unwrap_or(count)]);
                if count == 0 || end_at.is_some() {
                    return Ok(());
                }
            }
            Err(Errno::EINTR) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Err(io::Error::other("the output is too long"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_silent_writer_is_not_waited_for() {
        let (reader, _writer) = io::pipe().unwrap();
        assert!(read_to_end(&reader, &mut Vec::new(), 1, Moment::now()).is_err());
    }
}
