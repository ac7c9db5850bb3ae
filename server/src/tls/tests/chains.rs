//! Certificate chains from an external CA.

use std::time::{Duration, SystemTime};

use rcgen::ExtendedKeyUsagePurpose::{self, ClientAuth, ServerAuth};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use time::OffsetDateTime;

use super::*;
use crate::tls::Chain;

fn params(name: &str, days: i64) -> CertificateParams {
    let mut params = CertificateParams::new([name.to_owned()]).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    params.not_after = OffsetDateTime::now_utc() + time::Duration::days(days);
    params
}

fn authority(
    name: &str,
    days: i64,
    parent: Option<&Issuer<'_, KeyPair>>,
) -> (String, Issuer<'static, KeyPair>) {
    let (mut params, key) = (params(name, days), KeyPair::generate().unwrap());
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let signed = match parent {
        Some(parent) => params.signed_by(&key, parent),
        None => params.self_signed(&key),
    };
    (signed.unwrap().pem(), Issuer::new(params, key))
}

/// Writes node 1's files. `days` are the lifetimes of the root, intermediate and leaf. The CA file
/// also contains an unrelated CA of the same name, which expires tomorrow.
fn files(dir: &TempDir, days: [i64; 3], usages: &[ExtendedKeyUsagePurpose]) -> Files {
    let (root, issuer) = authority("root", days[0], None);
    let (intermediate, issuer) = authority("intermediate", days[1], Some(&issuer));
    let (mut node, key) = (params("a.example", days[2]), KeyPair::generate().unwrap());
    node.extended_key_usages = usages.to_vec();
    let write = |name: &str, text: String| {
        let path = dir.path().join(name);
        std::fs::write(&path, text).unwrap();
        path
    };
    Files {
        certificate: write(
            "crt",
            node.signed_by(&key, &issuer).unwrap().pem() + &intermediate,
        ),
        key: write("key", key.serialize_pem()),
        authorities: write("ca", authority("root", 1, None).0 + &root),
    }
}

#[test]
fn a_chain_expires_with_its_first_certificate_including_the_ca() {
    let dir = tempfile::tempdir().unwrap();
    for (days, subject) in [
        ([9, 90, 90], "root"),
        ([90, 9, 90], "intermediate"),
        ([90, 90, 9], "a.example"),
    ] {
        let credentials = Credentials::open(Source::Files(files(&dir, days, &[]))).unwrap();
        let first = credentials.current().chain.first_to_expire().clone();
        assert_eq!(first.subject, subject);
        let left = first.expires.duration_since(SystemTime::now()).unwrap();
        assert!(left > Duration::from_hours(8 * 24), "{left:?}");
    }
}

#[test]
fn doctor_can_read_a_chain_that_has_expired() {
    let dir = tempfile::tempdir().unwrap();
    let files = files(&dir, [90, -1, 90], &[]);
    let [chain, authorities] =
        [files.certificate, files.authorities].map(|path| std::fs::read(path).unwrap());
    let chain = Chain::read(&chain, Some(&authorities)).unwrap();
    assert_eq!(chain.first_to_expire().subject, "intermediate");
}

#[test]
fn the_check_refuses_files_that_a_peer_or_a_client_would_refuse() {
    let dir = tempfile::tempdir().unwrap();
    assert!(
        files(&dir, [90; 3], &[ClientAuth, ServerAuth])
            .check()
            .is_ok()
    );
    for usage in [ClientAuth, ServerAuth] {
        assert!(files(&dir, [90; 3], &[usage]).check().is_err());
    }
    let expired_root = files(&dir, [-1, 90, 90], &[]);
    let why = expired_root.check().unwrap_err();
    assert!(why.contains("\"root\" expired"), "{why}");
    // Peers accept it, so a restart must not make the outage worse.
    assert!(Credentials::open(Source::Files(expired_root)).is_ok());
}
