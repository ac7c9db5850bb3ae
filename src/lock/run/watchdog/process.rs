//! `evermind lock watchdog`: runs the command, and terminates it if the lease is not extended.

use std::fs::File;
use std::io::{self, Read as _};
use std::os::fd::AsFd as _;
use std::os::unix::net::UnixStream;
use std::process::ExitCode;
use std::time::Duration;

use evermind_client::Moment;
use evermind_process::exit::Failure;
use evermind_process::say;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::{SigSet, Signal};
use nix::unistd::{dup2_stdin, dup2_stdout, getsid};

use super::child;
use super::link::Link;
use super::messages::Event;
use super::supervisor::{Supervisor, TICK};
use crate::lock::run::platform;

pub(in crate::lock) fn run() -> Result<ExitCode, Failure> {
    platform::set_name(c"evermind-watch");
    supervise().map_err(|error| Failure::new(format!("cannot supervise the command: {error}")))?;
    Ok(ExitCode::SUCCESS)
}

fn supervise() -> io::Result<()> {
    let sigchld = listen_for_sigchld()?;
    let null = File::options().read(true).write(true).open("/dev/null")?;
    let session = getsid(None)?;
    let (mut link, start, stdin) = Link::accept()?;
    // Either process may have been stopped since the grant.
    if !link.is_open || Moment::now() >= start.schedule.term_at() {
        link.finish(&Event::Late);
        return Ok(());
    }
    let command = match child::spawn(&start, stdin, &mut link) {
        Ok(command) => command,
        Err(error) => {
            link.finish(&Event::NotStarted(error.to_string()));
            return Ok(());
        }
    };
    // From here on no error may end this process before the job has ended.
    // A reader of the command's output waits until every writer has closed the pipe.
    let _ = dup2_stdin(&null).and(dup2_stdout(&null));
    let mut supervisor = Supervisor::new(&start, command, session);
    let leftovers = loop {
        if let Some(leftovers) = supervisor.step(&mut link) {
            break leftovers;
        }
        wait(&link, &sigchld, supervisor.time_to_next_step());
    };
    if link.is_open {
        link.report(&Event::Done(leftovers));
        // The guard kills this process when it reads the event. Until then it may still stop.
        while link.is_open {
            wait(&link, &sigchld, TICK);
            supervisor.step_after_end(&mut link);
        }
    } else {
        say!("warning: terminated the command, because the process that held its lock has died");
        leftovers.warn();
    }
    Ok(())
}

/// Blocks all signals but SIGCHLD, and returns a socket that this signal makes readable.
fn listen_for_sigchld() -> io::Result<UnixStream> {
    let (reader, writer) = UnixStream::pair()?;
    reader.set_nonblocking(true)?;
    signal_hook::low_level::pipe::register(Signal::SIGCHLD as i32, writer)?;
    let mut blocked = SigSet::all();
    blocked.remove(Signal::SIGCHLD);
    blocked.thread_set_mask()?;
    Ok(reader)
}

/// Waits for a request, a change of a child, or the timeout.
fn wait(link: &Link, mut sigchld: &UnixStream, timeout: Duration) {
    let descriptors = link.descriptor().into_iter().chain([sigchld.as_fd()]);
    let mut ready: Vec<_> = descriptors
        .map(|fd| PollFd::new(fd, PollFlags::POLLIN))
        .collect();
    // poll(2) counts whole milliseconds.
    let timeout = PollTimeout::try_from(timeout + Duration::from_millis(1));
    let _ = poll(&mut ready, timeout.unwrap_or(PollTimeout::ZERO));
    let _ = sigchld.read(&mut [0; 256]);
}
