//! `evermind tls`: rotates the CA of a cluster, and checks certificates.

mod rotate;

use std::fmt::Write as _;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Subcommand;
use evermind_process::exit::{Failure, OTHER};
use evermind_process::file;
use evermind_server::tls::{Certificate, Files, certificates};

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
        #[arg(help = "The nodes' file", long_help)]
        config: PathBuf,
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

pub(crate) fn run(args: &Args) -> Result<ExitCode, Failure> {
    match &args.command {
        Command::Rotate { config } => rotate::run(config)?,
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

fn show(files: &[PathBuf]) -> Result<(), Failure> {
    let mut rows = Vec::new();
    for path in files {
        let unusable = |why: String| {
            Failure::new(format!("{}: {why}", path.display()))
                .hint("expected a PEM file with certificates, for example ca.crt")
        };
        let pem = file::read("<FILE>", path).map_err(|failure| failure.code(OTHER))?;
        for der in certificates(pem.as_bytes()).map_err(unusable)? {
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
