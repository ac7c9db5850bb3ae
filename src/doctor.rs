//! `evermind doctor`: diagnoses an unhealthy cluster or node, and suggests fixes.

mod backups;
mod cluster;
mod finding;
mod freezes;
mod issuers;
mod machine;
mod majority;
mod progress;
mod redis;
mod regions;
mod warnings;

use std::fmt::Write as _;
use std::path::PathBuf;
use std::process::ExitCode;

use evermind_process::escape;
use evermind_process::exit::Failure;
use evermind_process::runtime::single_threaded;
use evermind_server::LocalNode;

use self::finding::{Finding, Severity};
use crate::cli::output;
use crate::cli::status_connection::StatusConnection;

/// Diagnose cluster and node problems, and suggest fixes
///
/// Queries every node with the admin token or an API key, and compares the responses. On a node's
/// machine, --config or the node's variables add checks of its settings, disk, resource limits
/// and certificate. To prove that writes commit, each node writes one log entry that has no effect.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Exit codes (as for Nagios plugins):\n  0  all checks passed\n  1  warnings\n  2  errors, or invalid arguments"
)]
pub(crate) struct Args {
    #[command(flatten)]
    connection: StatusConnection,
    /// Configuration file of the node on this machine
    #[arg(long, env = "EVERMIND_CONFIG", value_name = "FILE")]
    #[arg(help = "The local node's settings", long_help)]
    config: Option<PathBuf>,
    /// Data directory of the node on this machine [default: from the node's settings]
    #[arg(long, value_name = "DIR")]
    #[arg(help = "Data directory of the local node", long_help)]
    data_dir: Option<PathBuf>,
    /// Certificate of the node on this machine
    #[arg(long, value_name = "FILE")]
    tls_cert: Option<PathBuf>,
    /// CA certificate of the node on this machine; its expiry is checked too
    #[arg(long, value_name = "FILE")]
    #[arg(help = "CA certificate of the local node", long_help)]
    tls_ca: Option<PathBuf>,
    /// Print the findings as JSON
    #[arg(long)]
    json: bool,
}

pub(crate) fn run(args: &Args) -> Result<ExitCode, Failure> {
    let mut findings = Vec::new();
    let node = LocalNode::read(args.config.as_deref())?;
    let data_dir = args.data_dir.as_ref().or(node.data_dir.as_ref());
    if node.is_configured {
        findings.push(machine::settings(
            args.config.as_deref(),
            args.data_dir.as_deref(),
        ));
    }
    if let Some(dir) = data_dir {
        findings.extend(machine::check(dir));
    }
    if let Some(file) = args.tls_cert.as_ref().or(node.tls_cert.as_ref()) {
        let authorities = args.tls_ca.as_deref().or(node.tls_ca.as_deref());
        findings.push(machine::certificate(file, authorities));
    } else if let Some(issuer) = &node.issuer {
        findings.push(machine::authority(&issuer.certificate));
    }
    let is_node = data_dir.is_some();
    let checks = cluster::check(&args.connection, is_node, node.redis_port_distance);
    findings.extend(single_threaded()?.block_on(checks));
    let worst = findings.iter().map(|finding| finding.severity).max();
    if args.json {
        let json = serde_json::to_string(&findings);
        output::line(&json.map_err(|error| Failure::new(error.to_string()))?)?;
    } else {
        output::write(&text(&findings))?;
    }
    Ok(worst.unwrap_or(Severity::Ok).exit_code())
}

fn text(findings: &[Finding]) -> String {
    let mut text = String::new();
    for Finding {
        severity,
        check,
        message,
        hint,
    } in findings
    {
        let (severity, message) = (severity.name(), escape::line(message));
        writeln!(text, "{severity:<8} {check:<12} {message}")
            .expect("writing to a string cannot fail");
        if let Some(hint) = hint {
            writeln!(text, "{:>22}{hint}", "hint: ").expect("writing to a string cannot fail");
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_fixes_it_is_below_what_is_wrong() {
        let findings = [
            Finding::ok("clocks", "agree"),
            Finding::warning("disk", "slow", "use another"),
        ];
        assert_eq!(
            text(&findings),
            "ok       clocks       agree\n\
             warning  disk         slow\n                hint: use another\n"
        );
    }
}
