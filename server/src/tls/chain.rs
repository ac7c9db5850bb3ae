//! The certificates that a node depends on: its own, the intermediate CAs and the root CA.

use std::sync::Arc;
use std::time::SystemTime;

use evermind_text::pem::unindent;
use rustls::RootCertStore;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;

use super::certificate::Certificate;

/// A certificate chain, from the node's certificate to its CA. Never empty.
#[derive(Debug, Clone)]
pub struct Chain(Vec<Certificate>);

impl Chain {
    /// Parses a node's PEM certificate chain, and appends its issuing CA from `authorities`, if
    /// given. Fails if the PEM data is empty or invalid, or if no given CA issued the chain.
    pub fn read(chain: &[u8], authorities: Option<&[u8]>) -> Result<Self, String> {
        let chain = certificates(chain)?;
        let read: Result<_, _> = chain.iter().map(Certificate::read).collect();
        let mut read = Self(read?);
        let Some(authorities) = authorities else {
            return Ok(read);
        };
        // Two CAs can have the same name, so only the signature identifies the issuer. Also try the
        // expiry time, to find the issuer of an expired chain.
        let times = [SystemTime::now(), read.first_to_expire().expires];
        let mut issuers = Vec::new();
        for authority in certificates(authorities)? {
            if times.iter().any(|at| has_issued(&authority, &chain, *at)) {
                issuers.push(Certificate::read(&authority)?);
            }
        }
        // A CA that was renewed with the same key may be in the file twice.
        let issuer = issuers.into_iter().max_by_key(|issuer| issuer.expires);
        (read.0)
            .push(issuer.ok_or("the certificate does not verify against any CA in the CA file")?);
        Ok(read)
    }

    /// Returns the node's own certificate.
    pub fn leaf(&self) -> &Certificate {
        &self.0[0]
    }

    /// Returns the certificate in the chain that expires first.
    pub fn first_to_expire(&self) -> &Certificate {
        let first = self.0.iter().min_by_key(|certificate| certificate.expires);
        first.unwrap_or(self.leaf())
    }

    /// Fails unless every certificate is valid at `now`. rustls ignores the dates of a root CA, but
    /// clients that use OpenSSL do not.
    pub(super) fn check_dates(&self, now: SystemTime) -> Result<(), String> {
        for certificate in &self.0 {
            let subject = &certificate.subject;
            if certificate.expires < now {
                let expiry = certificate.expiry();
                return Err(format!("the certificate {subject:?} expired on {expiry}"));
            }
            certificate.check_begun(now)?;
        }
        Ok(())
    }
}

fn has_issued(
    authority: &CertificateDer<'_>,
    chain: &[CertificateDer<'_>],
    at: SystemTime,
) -> bool {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates([authority.clone()]);
    let provider = Arc::new(aws_lc_rs::default_provider());
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider).build();
    let at = at
        .duration_since(SystemTime::UNIX_EPOCH)
        .unwrap_or_default();
    let at = UnixTime::since_unix_epoch(at);
    verifier.is_ok_and(|verifier| {
        verifier
            .verify_client_cert(&chain[0], &chain[1..], at)
            .is_ok()
    })
}

/// Parses the certificates in PEM text. Fails if the text is malformed or has no certificate.
pub fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&unindent(pem)).collect();
    match found {
        Ok(found) if found.is_empty() => Err("the file contains no certificate".to_owned()),
        Ok(found) => Ok(found),
        // The parser's error can quote a line of a private key.
        Err(_) => Err("the PEM data is malformed".to_owned()),
    }
}
