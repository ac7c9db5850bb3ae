//! Creates CAs, and issues node certificates in memory.

use std::fmt;
use std::time::{Duration, SystemTime};

use evermind_process::exit::Failure;
use evermind_text::pem::unindent;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PublicKeyData as _, SignatureAlgorithm,
};
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject as _;

use super::certificate::Certificate;
use super::chain::certificates;

/// The key algorithm, P-256. It signs handshakes several times faster than P-384.
static KEYS: &SignatureAlgorithm = &PKCS_ECDSA_P256_SHA256;
/// A CA is valid for 10 years, because its replacement affects every party that trusts it.
const AUTHORITY_VALID: Duration = Duration::from_hours(3_652 * 24);
/// Certificates are backdated by this much, for machines whose clock is behind.
pub(super) const CLOCK_SLACK: Duration = Duration::from_hours(1);
/// Names added to every node certificate, for local connections.
const LOCAL: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// A certificate and its private key, as PEM. Not `Debug`, so that it cannot get into a log.
pub struct CertifiedKey {
    /// The certificate.
    pub certificate: String,
    /// The private key, in PKCS #8.
    pub key: String,
}

/// Creates a self-signed P-256 CA with the common name `subject`, valid for 10 years. Fails if the
/// kernel provides no random bytes.
pub fn new_authority(subject: &str) -> Result<CertifiedKey, Failure> {
    let made = KeyPair::generate_for(KEYS).and_then(|key| {
        let mut params = params(subject, AUTHORITY_VALID);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        Ok(CertifiedKey {
            certificate: params.self_signed(&key)?.pem(),
            key: key.serialize_pem(),
        })
    });
    made.map_err(|error| {
        Failure::new(format!("cannot create the CA: {error}"))
            .hint("check that getrandom(2) is available")
    })
}

/// A CA with its private key.
pub struct Issuer {
    signer: rcgen::Issuer<'static, KeyPair>,
    /// The certificate of this CA.
    pub certificate: Certificate,
    /// The PEM certificates that this CA was read with: its own, and any other trusted CA.
    pub authorities: String,
}

impl Issuer {
    /// Reads the first private key in the PEM text `key` (PKCS #8, SEC 1 or PKCS #1), and finds its
    /// certificate in `authorities`. Fails if either is invalid, or if no certificate has that key.
    /// The error never quotes the input.
    pub fn read(authorities: &str, key: &str) -> Result<Self, String> {
        let key = PrivateKeyDer::from_pem_slice(&unindent(key.as_bytes())).ok();
        let key = key.and_then(|key| KeyPair::try_from(&key).ok());
        let key = key.ok_or("the CA key is not an unencrypted private key in PEM")?;
        let all = certificates(authorities.as_bytes());
        let all = all.map_err(|_| "the CA certificate is not a certificate in PEM")?;
        let own = all.iter().find(|der| {
            x509_parser::parse_x509_certificate(der).is_ok_and(|(_, found)| {
                found.public_key().subject_public_key.as_ref() == key.der_bytes()
            })
        });
        let own = own.ok_or("the CA key belongs to none of the CA certificates")?;
        Ok(Self {
            signer: rcgen::Issuer::from_ca_cert_der(own, key).map_err(|e| e.to_string())?,
            certificate: Certificate::read(own)?,
            authorities: authorities.to_owned(),
        })
    }

    /// Issues a certificate for server and client authentication, with a new key. It is valid for
    /// `names` and for loopback, from an hour ago until `valid` from now.
    pub(super) fn issue(
        &self,
        subject: &str,
        names: impl IntoIterator<Item = String>,
        valid: Duration,
    ) -> Result<CertifiedKey, rcgen::Error> {
        let mut unique = Vec::new();
        for name in names.into_iter().chain(LOCAL.map(str::to_owned)) {
            if !unique.contains(&name) {
                unique.push(name);
            }
        }
        let mut params = params(subject, valid);
        params.subject_alt_names = CertificateParams::new(unique)?.subject_alt_names;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        params.use_authority_key_identifier_extension = true;
        let key = KeyPair::generate_for(KEYS)?;
        Ok(CertifiedKey {
            certificate: params.signed_by(&key, &self.signer)?.pem(),
            key: key.serialize_pem(),
        })
    }
}

impl fmt::Debug for Issuer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.certificate.fmt(f)
    }
}

fn params(name: &str, valid: Duration) -> CertificateParams {
    let mut subject = DistinguishedName::new();
    subject.push(DnType::CommonName, name);
    let now = SystemTime::now();
    let mut params = CertificateParams::default();
    params.not_before = (now - CLOCK_SLACK).into();
    params.not_after = (now + valid).into();
    params.distinguished_name = subject;
    params
}
