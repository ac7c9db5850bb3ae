//! Background work that may slow the clients down: backups and event subscribers.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use anyhow::{Context as _, Result, ensure};
use evermind_client::{ApiKeyRequest, Client, CreateLicenceRequest};

use crate::systems::{ADMIN_TOKEN, API_KEY, Evermind, Setup};

/// Saves backups of the leader back to back while `measure` runs.
pub(super) fn backups<T>(
    setup: &Setup,
    cluster: &Evermind,
    measure: impl FnOnce() -> Result<T>,
) -> Result<T> {
    let is_over = AtomicBool::new(false);
    let url = format!("http://{}", cluster.leader_address());
    thread::scope(|scope| {
        let saving = scope.spawn(|| {
            while !is_over.load(Ordering::Relaxed) {
                // Each backup gets a new file: deleting one would slow the disk down in the run
                // without backups.
                let file = setup
                    .dir
                    .join(format!("backup-{}", setup.dir.read_dir()?.count()));
                let mut save = Command::new(&setup.program);
                save.env("XDG_CONFIG_HOME", "/dev/null");
                save.args(["backup", "save", "--url", &url]).arg(file);
                let saved = save.env("EVERMIND_ADMIN_TOKEN", ADMIN_TOKEN).output()?;
                ensure!(saved.status.success(), "{saved:?}");
            }
            Ok(())
        });
        let measured = measure();
        is_over.store(true, Ordering::Relaxed);
        saving.join().ok().context("saving backups")??;
        measured
    })
}

/// Returns the API key of a second team: one team may not have 1,000 subscribers.
pub(super) async fn other_team(cluster: &Evermind) -> Result<String> {
    let admin = Client::admin(cluster.urls().split(','), ADMIN_TOKEN)?;
    let licence = CreateLicenceRequest {
        name: "other".to_owned(),
        ..CreateLicenceRequest::default()
    };
    let licence_key = admin.create_licence(&licence).await?.value.licence_key;
    Ok(admin
        .create_api_key(&ApiKeyRequest {
            licence_key,
            ..ApiKeyRequest::default()
        })
        .await?
        .value
        .api_key)
}

/// Subscribes to the events of locks that are never used, at all nodes in turn.
pub(super) fn subscribers(
    cluster: &Evermind,
    other_key: &str,
    count: usize,
) -> Result<Vec<TcpStream>> {
    let subscribe = |(number, url): (usize, &str)| {
        let mut stream = TcpStream::connect(url.trim_start_matches("http://"))?;
        let key = [API_KEY, other_key][number % 2];
        let request = format!(
            "GET /v1/events?prefix=quiet-{number} HTTP/1.1\r\nhost: bench\r\nauthorization: Bearer {key}\r\n\r\n"
        );
        stream.write_all(request.as_bytes())?;
        let mut status = [0; 12];
        stream.read_exact(&mut status)?;
        ensure!(status.ends_with(b"200"), "subscriber {number} was refused");
        Ok(stream)
    };
    (0..count)
        .zip(cluster.urls().split(',').cycle())
        .map(subscribe)
        .collect()
}
