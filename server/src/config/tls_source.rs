//! The TLS settings of a node.

use evermind_process::exit::Failure;

use crate::settings::Settings;
use crate::tls::{Files, Issuer, SelfIssued, Source};

/// Returns the source of the node's certificate, or `None` without TLS. Certificate files take
/// precedence over a CA key, so that they can be added to the file of `evermind init`.
pub(super) fn tls_source(settings: &Settings) -> Result<Option<Source>, Failure> {
    let paths = [&settings.tls_cert, &settings.tls_key, &settings.tls_ca];
    let is_pem = |path: &std::path::PathBuf| path.to_string_lossy().contains("-----BEGIN");
    if paths.into_iter().flatten().any(is_pem) {
        // The error for a missing file would print the key.
        return Err(Failure::usage(
            "--tls-cert, --tls-key and --tls-ca expect paths, not PEM text",
        )
        .hint("write the PEM text to files, and set their paths"));
    }
    match paths.map(Clone::clone) {
        [None, None, None] => self_issued(settings),
        [Some(certificate), Some(key), Some(authorities)] => Ok(Some(Source::Files(Files {
            certificate,
            key,
            authorities,
        }))),
        _ => Err(
            Failure::usage("--tls-cert, --tls-key and --tls-ca must be set together")
                .hint("set all three; with the file of `evermind init`, a node needs none of them"),
        ),
    }
}

fn self_issued(settings: &Settings) -> Result<Option<Source>, Failure> {
    let issuer = match (&settings.ca_cert, &settings.ca_key) {
        (None, None) => return Ok(None),
        (Some(authorities), Some(key)) => Issuer::read(authorities, key),
        _ => Err("they must be set together".to_owned()),
    };
    let issuer = issuer.map_err(|why| {
        Failure::usage(format!("--ca-cert and --ca-key: {why}"))
            .hint("both hold PEM text, not paths; `evermind init` writes them")
    })?;
    let names = settings.tls_names.iter().flatten();
    let names = names.map(|name| name.0.clone()).collect();
    Ok(Some(Source::SelfIssued(SelfIssued::new(issuer, names))))
}
