//! A server process under measurement. It is killed when it is dropped, or when this process exits.

use std::fs::{self, File, OpenOptions};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use nix::sys::signal::{self, Signal};
use nix::sys::wait::{WaitPidFlag, waitpid};
use nix::time::{ClockId, clock_getcpuclockid};
use nix::unistd::Pid;

/// Below the range of Linux's ephemeral ports, and above the ports of the tests.
const PORTS: std::ops::Range<u16> = 30_000..32_700;
/// Maximum time until a server answers.
const READY_MAX: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The length of the log excerpt in an error message.
const LOG_TAIL_BYTES: usize = 2000;

/// A running server.
pub(crate) struct Server {
    child: Child,
    log: PathBuf,
    command: String,
}

impl Server {
    /// Starts `program` with its output in `dir/name.log`. `setpriv` sets the parent-death signal
    /// before it executes the program, so the server never outlives this process.
    pub(crate) fn start(
        dir: &Path,
        name: &str,
        program: &Path,
        arguments: &[String],
    ) -> Result<Self> {
        let log = dir.join(format!("{name}.log"));
        let output = open_log(&log)?;
        let mut command = Command::new("setpriv");
        command
            .args(["--pdeathsig", "KILL", "--"])
            .arg(program)
            .args(arguments)
            .current_dir(dir)
            .stdin(Stdio::null())
            .stdout(
                output
                    .try_clone()
                    .context("duplicating the log's file descriptor")?,
            )
            .stderr(output);
        // Remove inherited settings: only the command configures the server.
        for (variable, _) in std::env::vars_os() {
            let variable = variable.to_string_lossy();
            if ["EVERMIND_", "CONSUL_", "ETCD_", "ZOO", "JAVA_"]
                .iter()
                .any(|prefix| variable.starts_with(prefix))
            {
                command.env_remove(&*variable);
            }
        }
        let child = command
            .spawn()
            .context("cannot start setpriv\nhint: it comes with util-linux")?;
        let command = format!("{} {}", program.display(), arguments.join(" "));
        Ok(Self {
            child,
            log,
            command,
        })
    }

    /// Returns the command as a user would type it.
    pub(crate) fn command(&self) -> &str {
        &self.command
    }

    /// Returns the CPU time of all threads and running child processes so far. `PostgreSQL` has a
    /// process for each connection.
    pub(crate) fn cpu_seconds(&self) -> Result<f64> {
        let pid = self.child.id();
        let path = format!("/proc/{pid}/task/{pid}/children");
        let children = fs::read_to_string(&path).with_context(|| format!("reading {path}"))?;
        let children = children.split_whitespace();
        // A child may have exited since.
        let times = children.filter_map(|child| cpu_seconds(child.parse().ok()?).ok());
        Ok(cpu_seconds(pid)? + times.sum::<f64>())
    }

    /// Returns the peak memory so far, in MB (10^6 bytes).
    pub(crate) fn peak_memory_mb(&self) -> Result<f64> {
        let path = format!("/proc/{}/status", self.child.id());
        let status = fs::read_to_string(&path).with_context(|| format!("reading {path}"))?;
        let kib: Option<f64> = status
            .lines()
            .find_map(|line| line.strip_prefix("VmHWM:")?.strip_suffix("kB"))
            .and_then(|kib| kib.trim().parse().ok());
        let kib = kib.with_context(|| format!("{path} has no VmHWM"))?;
        Ok(kib * 1024.0 / 1e6)
    }

    /// Fails if the process has exited.
    pub(crate) fn still_runs(&mut self) -> Result<()> {
        if let Some(status) = self.child.try_wait().context("waiting for a server")? {
            bail!("{} has exited: {status}\n{}", self.command, self.log_tail());
        }
        Ok(())
    }

    /// Sends SIGKILL. The kernel closes the process's connections.
    pub(crate) fn kill(&self) -> Result<()> {
        signal::kill(self.pid()?, Signal::SIGKILL).context("killing a server")
    }

    /// Sends SIGSTOP. The process's connections stay open, and are silent.
    pub(crate) fn stop(&self) -> Result<()> {
        signal::kill(self.pid()?, Signal::SIGSTOP).context("stopping a server")?;
        // Until one thread has handled the signal, the other threads can still grant a lock.
        waitpid(self.pid()?, Some(WaitPidFlag::WUNTRACED)).context("waiting for a server")?;
        Ok(())
    }

    fn pid(&self) -> Result<Pid> {
        let id = self.child.id().try_into().context("a process id")?;
        Ok(Pid::from_raw(id))
    }

    fn log_tail(&self) -> String {
        let log = fs::read(&self.log).unwrap_or_default();
        let tail = &log[log.len().saturating_sub(LOG_TAIL_BYTES)..];
        String::from_utf8_lossy(tail).into_owned()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // Its data is deleted too, so there is no need for a clean shutdown.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Returns the CPU time of all servers together.
pub(crate) fn total_cpu_seconds(servers: &[Server]) -> Result<f64> {
    servers.iter().map(Server::cpu_seconds).sum()
}

/// Returns the CPU time of a process, including threads that have exited. Uses the process's CPU
/// clock: the values in `/proc` are sampled at kernel ticks, which coincide with the wake-ups of
/// timers.
pub(crate) fn cpu_seconds(pid: u32) -> Result<f64> {
    let process = Pid::from_raw(pid.try_into().context("a process id")?);
    let time = clock_getcpuclockid(process).and_then(ClockId::now);
    let time = time.with_context(|| format!("reading the CPU clock of process {pid}"))?;
    Ok(Duration::from(time).as_secs_f64())
}

/// Returns free ports, different ones at each call.
pub(crate) fn free_ports(count: usize) -> Result<Vec<u16>> {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    let tries = PORTS.len();
    let mut ports = Vec::new();
    for _ in 0..tries {
        let offset = NEXT.fetch_add(1, Ordering::Relaxed) % (PORTS.end - PORTS.start);
        let port = PORTS.start + offset;
        if TcpListener::bind(("127.0.0.1", port)).is_ok() {
            ports.push(port);
        }
        if ports.len() == count {
            return Ok(ports);
        }
    }
    bail!("{PORTS:?} has no {count} free ports\nhint: `ss -ltnp` shows the processes that use them")
}

/// Repeats a query until it returns a result. Fails if a server exits.
pub(crate) async fn until<T>(
    what: &str,
    servers: &mut [Server],
    mut ask: impl AsyncFnMut() -> Result<T>,
) -> Result<T> {
    let end = Instant::now() + READY_MAX;
    loop {
        for server in &mut *servers {
            server.still_runs()?;
        }
        let trouble = match tokio::time::timeout(READY_MAX, ask()).await {
            Ok(Ok(answer)) => return Ok(answer),
            Ok(Err(error)) => error,
            Err(_) => anyhow::anyhow!("no response"),
        };
        if Instant::now() > end {
            let log = servers.first().map(Server::log_tail).unwrap_or_default();
            return Err(trouble.context(format!("{what}: not within {READY_MAX:?}\n{log}")));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn open_log(path: &Path) -> Result<File> {
    OpenOptions::new()
        .create(true)
        .append(true)
        .open(path)
        .with_context(|| format!("opening {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn work_shows_in_a_process_s_time() {
        let before = cpu_seconds(std::process::id()).unwrap();
        let began = Instant::now();
        while began.elapsed() < Duration::from_millis(20) {}
        let worked = cpu_seconds(std::process::id()).unwrap() - before;
        assert!(worked > 0.0, "{worked} s");
    }

    #[test]
    fn ports_are_not_handed_out_twice_in_a_row() {
        let first = free_ports(3).unwrap();
        let second = free_ports(3).unwrap();
        assert!(first.iter().all(|port| !second.contains(port)));
    }

    #[tokio::test]
    async fn the_error_of_an_exited_server_has_its_log() {
        let dir = std::env::temp_dir();
        let name = format!("evermind-bench-{}", std::process::id());
        let words = ["-c".into(), "echo no such disk; exit 3".into()];
        let server = Server::start(&dir, &name, Path::new("sh"), &words).unwrap();
        let never = async || -> Result<()> { bail!("not yet") };
        let outcome = until("ready", &mut [server], never).await;
        fs::remove_file(dir.join(format!("{name}.log"))).unwrap();
        let error = format!("{:#}", outcome.unwrap_err());
        assert!(error.contains("exit status: 3"), "{error}");
        assert!(error.contains("no such disk"), "{error}");
    }
}
