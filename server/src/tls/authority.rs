//! A private certificate authority (CA), stored in a directory.

use std::fs;
use std::io::Write as _;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use evermind_lock::command::NodeId;
use evermind_process::exit::Failure;
use evermind_process::file_owner::FileOwner;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, SignatureAlgorithm,
};
use time::{Duration, OffsetDateTime};

use super::certificate::node_name;

/// File names of the CA certificate and key. Nodes and clients need only the certificate.
pub const FILES: [&str; 2] = ["ca.crt", "ca.key"];

/// The key algorithm, P-256. It signs handshakes several times faster than P-384.
static KEYS: &SignatureAlgorithm = &PKCS_ECDSA_P256_SHA256;
const AUTHORITY_VALID: Duration = Duration::days(3_652);
const NODE_VALID: Duration = Duration::days(365);
/// Certificates are backdated by this much, for machines whose clock is behind.
const CLOCK_SLACK: Duration = Duration::hours(1);
/// Names added to every node certificate, for local connections.
const LOCAL: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// A CA that can sign node certificates.
pub struct Authority {
    dir: PathBuf,
    cluster: String,
    issuer: Issuer<'static, KeyPair>,
}

impl Authority {
    /// Creates a CA in `dir`, valid for 10 years. Fails on an I/O error, if `dir` already has a CA,
    /// or if `cluster` is not a lower-case DNS label of 1 to 40 characters.
    pub fn create(dir: &Path, cluster: &str) -> Result<Self, Failure> {
        let is_label = (1..=40).contains(&cluster.len())
            && cluster
                .bytes()
                .all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-')
            && !cluster.starts_with('-')
            && !cluster.ends_with('-');
        if !is_label {
            return Err(
                Failure::usage(format!("--name {cluster:?} cannot be part of a DNS name"))
                    .hint("use up to 40 lower-case letters, digits and hyphens, for example prod"),
            );
        }
        fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(dir)
            .map_err(|error| unusable(dir, &error))?;
        let key = KeyPair::generate_for(KEYS).map_err(|error| unmade(&error))?;
        let mut params = params(cluster, AUTHORITY_VALID);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let certificate = params.self_signed(&key).map_err(|error| unmade(&error))?;
        let [crt, secret] = FILES.map(|name| dir.join(name));
        write(&secret, &key.serialize_pem(), 0o600)?;
        write(&crt, &certificate.pem(), 0o644)?;
        Ok(Self {
            dir: dir.to_owned(),
            cluster: cluster.to_owned(),
            issuer: Issuer::new(params, key),
        })
    }

    /// Opens the CA in `dir`. Fails if `ca.crt` or `ca.key` is unreadable or invalid.
    pub fn open(dir: &Path) -> Result<Self, Failure> {
        let [crt, key] = FILES.map(|name| {
            let path = dir.join(name);
            fs::read_to_string(&path).map_err(|error| unusable(&path, &error))
        });
        let (crt, key) = (crt?, key?);
        let invalid = |error: &dyn std::fmt::Display| unusable(dir, error);
        let key = KeyPair::from_pem(&key).map_err(|error| invalid(&error))?;
        let issuer = Issuer::from_ca_cert_pem(&crt, key).map_err(|error| invalid(&error))?;
        let der = super::chain::certificates(crt.as_bytes()).map_err(|why| invalid(&why))?;
        let found = super::certificate::Certificate::read(&der[0]).map_err(|why| invalid(&why))?;
        Ok(Self {
            dir: dir.to_owned(),
            cluster: found.subject,
            issuer,
        })
    }

    /// Issues a 365-day certificate for `node` and `hosts`, and returns the paths of the
    /// certificate and key, replacing old files. Fails on an invalid host name or an I/O error.
    pub fn sign(&self, node: NodeId, hosts: &[String]) -> Result<[PathBuf; 2], Failure> {
        let mut names = vec![node_name(node, &self.cluster)];
        names.extend(hosts.iter().cloned());
        names.extend(LOCAL.map(str::to_owned));
        names.dedup();
        let key = KeyPair::generate_for(KEYS).map_err(|error| unmade(&error))?;
        let mut params = params(&format!("node {node} of {}", self.cluster), NODE_VALID);
        let with_names = CertificateParams::new(names).map_err(|error| {
            Failure::usage(format!("node {node}: {error}"))
                .hint("expected ID=HOST,…, for example --node 1=a.example,10.0.0.1")
        })?;
        params.subject_alt_names = with_names.subject_alt_names;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        params.use_authority_key_identifier_extension = true;
        let signed = params.signed_by(&key, &self.issuer);
        let certificate = signed.map_err(|error| unmade(&error))?;
        let paths = ["crt", "key"].map(|end| self.dir.join(format!("node-{node}.{end}")));
        let owner = FileOwner::to_keep(&paths[1]);
        for path in &paths {
            let _ = fs::remove_file(path);
        }
        write(&paths[1], &key.serialize_pem(), 0o600)?;
        let given = owner.map_or(Ok(()), |owner| owner.give(&paths[1]));
        given.map_err(|error| unusable(&paths[1], &error))?;
        write(&paths[0], &certificate.pem(), 0o644)?;
        Ok(paths)
    }
}

fn params(name: &str, valid: Duration) -> CertificateParams {
    let mut subject = DistinguishedName::new();
    subject.push(DnType::CommonName, name);
    let now = OffsetDateTime::now_utc();
    let mut params = CertificateParams::default();
    params.not_before = now - CLOCK_SLACK;
    params.not_after = now + valid;
    params.distinguished_name = subject;
    params
}

fn write(path: &Path, text: &str, mode: u32) -> Result<(), Failure> {
    let file = fs::File::options()
        .write(true)
        .create_new(true)
        .mode(mode)
        .open(path);
    file.and_then(|mut file| {
        file.write_all(text.as_bytes())?;
        file.sync_all()
    })
    .map_err(|error| unusable(path, &error))
}

fn unusable(path: &Path, why: &dyn std::fmt::Display) -> Failure {
    Failure::new(format!("cannot use {}: {why}", path.display())).hint(
        "`evermind tls init` creates a CA in a new directory; `evermind tls sign` needs that directory's ca.crt and ca.key",
    )
}

fn unmade(error: &rcgen::Error) -> Failure {
    Failure::new(format!("cannot create the certificate: {error}"))
        .hint("check that getrandom(2) is available")
}
