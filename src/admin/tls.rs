//! `evermind tls`: rotates the CA of a cluster, and checks certificates.

mod rotate;

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::str::FromStr;

use clap::Subcommand;
use evermind_lock::command::NodeId;
use evermind_process::exit::Failure;
use evermind_server::tls::{Authority, Certificate, FILES, Files, certificates};

use crate::cli::shell;
use crate::cli::{output, table};

/// Rotate the CA of a cluster, and check certificates
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Replace the CA and the cluster secret in the file of `evermind init`
    ///
    /// A rotation has three steps. Each call takes the next one, updates your context, and prints
    /// what to do next. Restart all nodes with the new file before you call it again.
    Rotate {
        /// The nodes' file; it is changed in place
        #[arg(long, env = "EVERMIND_CONFIG", value_name = "FILE")]
        config: PathBuf,
    },
    /// Create a CA and a certificate for each node id (deprecated: use `evermind init`)
    ///
    /// Example: evermind tls init --dir tls --node 1=a.example --node 2=b.example,10.0.0.2
    #[command(hide = true)]
    Init {
        /// Output directory; created if missing
        #[arg(long, value_name = "DIR")]
        dir: PathBuf,
        /// Cluster name to put in the certificates
        #[arg(long, value_name = "NAME", default_value = "evermind")]
        name: String,
        #[arg(long, value_name = "ID=HOST,…", required = true, help = NODE)]
        node: Vec<NodeNames>,
    },
    /// Issue certificates for new nodes, or renew existing certificates (deprecated)
    #[command(hide = true)]
    Sign {
        /// Directory created by `evermind tls init`
        #[arg(long, value_name = "DIR")]
        dir: PathBuf,
        #[arg(long, value_name = "ID=HOST,…", required = true, help = NODE)]
        node: Vec<NodeNames>,
    },
    /// Show the subject, expiry, names and fingerprint of certificates
    Show {
        /// PEM certificate files
        #[arg(required = true)]
        file: Vec<PathBuf>,
    },
    /// Verify a node's certificate, key and CA as peers and clients would
    Check {
        /// Certificate of the node
        #[arg(long, env = "EVERMIND_TLS_CERT", value_name = "FILE")]
        tls_cert: PathBuf,
        /// Private key of the certificate
        #[arg(long, env = "EVERMIND_TLS_KEY", value_name = "FILE")]
        tls_key: PathBuf,
        /// CA certificate of the cluster
        #[arg(long, env = "EVERMIND_TLS_CA", value_name = "FILE")]
        tls_ca: PathBuf,
    },
}

const NODE: &str = "Node id, and the host names and IP addresses for its certificate; repeatable";

/// A node and its names: `1=a.example,10.0.0.1`.
#[derive(Debug, Clone, PartialEq, Eq)]
struct NodeNames {
    node: NodeId,
    hosts: Vec<String>,
}

impl FromStr for NodeNames {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const EXPECTED: &str = "expected ID=HOST,…, for example 1=a.example,10.0.0.1";
        let (node, hosts) = text.split_once('=').ok_or(EXPECTED)?;
        let node = node.parse().ok().filter(|node| *node > 0).ok_or(EXPECTED)?;
        let hosts: Vec<String> = hosts
            .split(',')
            .map(|host| host.trim().to_owned())
            .collect();
        // Certificates name hosts, not ports.
        let is_host = |host: &String| {
            !host.is_empty()
                && (host.parse::<std::net::IpAddr>().is_ok() || !host.contains([':', '/']))
        };
        if hosts.iter().all(is_host) {
            Ok(Self { node, hosts })
        } else {
            Err(EXPECTED)
        }
    }
}

pub(crate) fn run(args: &Args) -> Result<ExitCode, Failure> {
    match &args.command {
        Command::Rotate { config } => rotate::run(config)?,
        Command::Init { dir, name, node } => sign(&Authority::create(dir, name)?, dir, node)?,
        Command::Sign { dir, node } => sign(&Authority::open(dir)?, dir, node)?,
        Command::Show { file } => show(file)?,
        Command::Check {
            tls_cert,
            tls_key,
            tls_ca,
        } => {
            let files = Files {
                certificate: tls_cert.clone(),
                key: tls_key.clone(),
                authorities: tls_ca.clone(),
            };
            let found = files.check().map_err(|why| {
                Failure::new(format!("these files are not valid: {why}")).hint(
                    "the certificate must match its key, be signed by the CA, be currently valid, \
                     and allow both server and client authentication",
                )
            })?;
            let first = found.chain.first_to_expire();
            let names = found.chain.leaf().names.join(", ");
            let mut line = format!("valid for {names} until {}", first.expiry());
            if first != found.chain.leaf() {
                let _ = write!(line, ", when the CA {:?} expires", first.subject);
            }
            output::line(&line)?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn sign(authority: &Authority, dir: &Path, nodes: &[NodeNames]) -> Result<(), Failure> {
    let mut text = String::new();
    for NodeNames { node, hosts } in nodes {
        let [certificate, key] = authority.sign(*node, hosts)?;
        let _ = writeln!(
            text,
            "node {node}: --tls-cert {} --tls-key {} --tls-ca {}",
            certificate.display(),
            key.display(),
            dir.join(FILES[0]).display()
        );
    }
    let _ = write!(
        text,
        "clients: EVERMIND_CA_FILE={}\nkeep {} offline: anyone who has it can issue certificates\n",
        shell::quote(&dir.join(FILES[0]).to_string_lossy()),
        dir.join(FILES[1]).display()
    );
    output::write(&text)
}

fn show(files: &[PathBuf]) -> Result<(), Failure> {
    let mut rows = Vec::new();
    for path in files {
        let unusable = |why: String| {
            Failure::new(format!("{}: {why}", path.display()))
                .hint("expected a PEM file with certificates, for example ca.crt")
        };
        let pem = std::fs::read(path).map_err(|error| unusable(error.to_string()))?;
        for der in certificates(&pem).map_err(unusable)? {
            let found = Certificate::read(&der).map_err(unusable)?;
            rows.push(vec![
                found.subject.clone(),
                found.expiry(),
                found.names.join(" "),
                found.fingerprint,
            ]);
        }
    }
    let header = ["SUBJECT", "EXPIRES", "NAMES", "SHA-256"];
    output::write(&table::render(&header, &rows))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_has_names_without_ports() {
        let parse = |text: &str| {
            text.parse::<NodeNames>()
                .ok()
                .map(|names| names.hosts.len())
        };
        assert_eq!(parse("1=a.example,10.0.0.1,::1"), Some(3));
        for wrong in ["", "1", "0=a", "a=1", "1=", "1=a:7600", "1=https://a"] {
            assert_eq!(parse(wrong), None, "{wrong}");
        }
    }
}
