//! The validation that a start, a reload, `serve --check` and `doctor` share. It writes nothing,
//! locks nothing and binds no port, so it works beside a running node.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;

use evermind_lock::names::NodeName;
use evermind_process::exit::{Failure, NODE_UNFIT};
use evermind_storage::data_dir::{DataDir, DataDirError, Mark};
use evermind_storage::disk::{DryRunDisk, RealDisk};
use evermind_storage::preflight;
use evermind_text::path::shown;
use nix::unistd::{AccessFlags, access};

use super::{ParseUrl, ServeConfig, advertised_url};
use crate::settings::peer_address::PeerAddress;
use crate::settings::{Settings, layers};
use crate::tls::{Credentials, Source};
use crate::{logging, older_copy, unwritable};

/// Validates the settings, and the secrets and certificates that they name.
pub(crate) fn validate(
    mut settings: Settings,
    parse_url: ParseUrl,
) -> Result<ServeConfig, Failure> {
    settings.read_data_dir();
    let config = ServeConfig::new(settings)?;
    logging::filter(&config.log_level)?;
    if let Some(url) = &config.advertise_http {
        advertised_url(url, parse_url)?;
    }
    older_copy::check(&config.data_dir)?;
    config.tls.clone().map(Credentials::open).transpose()?;
    Ok(config)
}

/// Validates the settings, and looks for the errors that a start would meet in opening its files.
pub(crate) fn dry_run(settings: Settings, parse_url: ParseUrl) -> Result<(), Failure> {
    let config = validate(settings, parse_url)?;
    // A start creates all parents of the data directory, but none of the audit log.
    writable("--data-dir", &config.data_dir, usize::MAX)?;
    if let Some(file) = &config.audit_log {
        writable("--audit-log", file, 1)?;
        if file.is_dir() {
            return Err(Failure::usage("--audit-log is a directory").hint("name a file in it"));
        }
    }
    let stored = preflight::check(&DryRunDisk, &config.data_dir)
        .and_then(|()| DataDir::name_of(&RealDisk, &config.data_dir));
    let marker = Mark::Superseded.path_in(&config.data_dir);
    let error = match (stored, config.place.name.clone()) {
        _ if marker.exists() => DataDirError::Superseded { marker },
        (Err(error), _) => error,
        (Ok(Some(found)), Some(configured)) if found != configured => DataDirError::OtherName {
            path: config.data_dir,
            found,
            configured,
        },
        _ => return check_certificate(&config),
    };
    Err(Failure {
        hint: error.hint(),
        ..Failure::caused_by("cannot use --data-dir", &error)
    })
}

/// Fails if a member's certificate covers neither its name nor its host. Without a DNS lookup, any
/// seed may be its host. An empty node starts with any certificate, and waits.
fn check_certificate(config: &ServeConfig) -> Result<(), Failure> {
    let cluster = DataDir::cluster_of(&RealDisk, &config.data_dir);
    let (Some(source @ Source::Files(_)), Ok(Some(_))) = (&config.tls, cluster) else {
        return Ok(());
    };
    let place = &config.place;
    let addresses: Vec<PeerAddress> = match &place.advertise_peer {
        Some(address) => address.parse().into_iter().collect(),
        None => place.seeds.clone(),
    };
    let hosts = addresses.iter().map(|address| &address.host);
    let names: BTreeSet<_> = hosts.chain(&place.name).map(NodeName::as_str).collect();
    let loaded = Credentials::open(source.clone())?.current();
    let covered = loaded.chain.leaf().peer_names();
    if names.iter().any(|name| covered.covers(name)) {
        return Ok(());
    }
    let names = Vec::from_iter(names).join(" or ");
    Err(
        Failure::new(format!("the TLS certificate does not cover {names}"))
            .hint("issue a certificate for this node's name, or for its host if it has no name")
            .code(NODE_UNFIT),
    )
}

/// Checks a node's TOML `file` and its environment variables, as `evermind serve --check` does.
/// `data_dir` overrides both, and `parse_url` validates `--advertise-http`. Changes nothing.
pub fn check_settings(
    file: Option<&Path>,
    data_dir: Option<&Path>,
    parse_url: ParseUrl,
) -> Result<(), Failure> {
    let mut settings = layers::file_and_variables(file)?;
    settings.data_dir = data_dir.map(Path::to_owned).or(settings.data_dir);
    dry_run(settings, parse_url)
}

/// Checks that this user may write `path`, of which the last `missing_max` parts need not exist.
fn writable(flag: &str, path: &Path, missing_max: usize) -> Result<(), Failure> {
    let anchored = Path::new(".").join(path);
    let mut candidates = anchored.ancestors().take(missing_max.saturating_add(1));
    let existing = candidates.find(|path| path.exists()).unwrap_or(path);
    access(existing, AccessFlags::W_OK).map_err(|errno| {
        let error = io::Error::from(errno);
        Failure::new(format!("cannot write {flag} {}: {error}", shown(path)))
            .hint(unwritable::hint(&error))
    })
}
