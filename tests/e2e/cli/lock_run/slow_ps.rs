//! Without the features of Linux, no process group escapes while ps(1) hangs.

use std::process::Command;
use std::thread;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};

use super::job::Job;
use super::supervision::{healthy, never_extends};
use super::{EXIT_TIMEOUT, LOST};
use crate::harness::command::Running;
use crate::harness::process::{evermind, stripped};
use crate::harness::scripted_node::Answers;
use crate::harness::until;

/// Replaces `/bin/ps`. While the file `once` exists, one run succeeds. Every other run hangs until
/// the file `resume` exists, and writes `ps.pid` if it follows that one run.
const REPLACE_PS: &str = r#"
cp /bin/ps real-ps
cat >ps <<'END'
#!/bin/sh
[ -e listed ] && echo $$ >ps.pid
until [ -e resume ] || [ ! -e ps ] || mv once listed; do sleep 0.1; done
exec ./real-ps "$@"
END
chmod +x ps
mount --bind ps /bin/ps
exec "$0" "$@"
"#;

/// Starts a job with a second process group. Returns `None` without mount namespaces.
fn start(answers: Answers) -> Option<(Job, Running)> {
    let unshare = || {
        let mut command = stripped(Command::new("unshare"));
        command.args(["--map-root-user", "--mount", "sh", "-ec"]);
        command
    };
    let probe = unshare().arg("mount --bind /bin/sh /bin/ps").status();
    if !probe.is_ok_and(|status| status.success()) {
        super::skip("replacing ps needs a mount namespace");
        return None;
    }
    let mut command = unshare();
    command.arg(REPLACE_PS).arg(evermind().get_program());
    let flags = ["--posix-only", "--lease", "3s"];
    let (job, guard) = Job::start(command, answers, flags, "set -m; work group & wait");
    job.pid("group");
    Some((job, guard))
}

fn assert_killed_when_ps_resumes(job: &Job, guard: Running) {
    job.create("resume");
    job.await_exit("group");
    guard.end(EXIT_TIMEOUT).failed(LOST, "the lock was lost");
}

#[test]
fn a_recorded_group_stops_while_ps_hangs() {
    let Some((job, guard)) = start(healthy) else {
        return;
    };
    job.create("once");
    job.pid("ps");
    kill(job.pid("watchdog"), Signal::SIGKILL).unwrap();
    until("the group has stopped", EXIT_TIMEOUT, || {
        (job.state("group") == Some(b'T')).then_some(())
    });
    assert_killed_when_ps_resumes(&job, guard);
}

#[test]
fn an_unknown_group_is_killed_after_a_slow_ps() {
    let Some((job, guard)) = start(never_extends) else {
        return;
    };
    until("the command has stopped", EXIT_TIMEOUT, || {
        (job.state("command") == Some(b'T')).then_some(())
    });
    // After 3 s the guard takes over from the watchdog.
    thread::sleep(Duration::from_secs(4));
    assert_killed_when_ps_resumes(&job, guard);
}
