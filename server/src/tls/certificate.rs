//! Parses X.509 certificates.

use std::time::{Duration, SystemTime};

use data_encoding::HEXUPPER;
use evermind_raft::peer::CertificateNames;
use humantime::format_rfc3339_seconds;
use rustls::pki_types::CertificateDer;
use sha2::{Digest as _, Sha256};
use x509_parser::extensions::GeneralName;
use x509_parser::time::ASN1Time;

/// The fields of an X.509 certificate that Evermind uses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Certificate {
    /// The subject's common name.
    pub subject: String,
    /// The subject alternative names: DNS names and IP addresses.
    pub names: Vec<String>,
    pub(super) begins: SystemTime,
    /// End of the validity period.
    pub expires: SystemTime,
    /// SHA-256 of the whole certificate, as `openssl x509 -fingerprint -sha256` prints it.
    pub fingerprint: String,
}

impl Certificate {
    /// Fails unless the validity has begun at `now`. The usual cause is a wrong clock.
    pub(super) fn check_begun(&self, now: SystemTime) -> Result<(), String> {
        if now >= self.begins {
            return Ok(());
        }
        let subject = &self.subject;
        let begins = humantime::format_rfc3339_seconds(self.begins);
        let now = humantime::format_rfc3339_seconds(now.max(SystemTime::UNIX_EPOCH));
        Err(format!(
            "this machine's clock shows {now}, and the certificate {subject:?} is not valid before {begins}"
        ))
    }

    /// Parses a DER certificate without verifying its signature or dates. Fails if it is malformed.
    pub fn read(der: &CertificateDer<'_>) -> Result<Self, String> {
        let (_, found) =
            x509_parser::parse_x509_certificate(der).map_err(|error| error.to_string())?;
        let subject = found.subject().iter_common_name().next();
        let subject = subject.and_then(|name| name.as_str().ok());
        let names = found
            .subject_alternative_name()
            .map_err(|error| error.to_string())?;
        let names = names.map_or_else(Vec::new, |names| {
            let names = names.value.general_names.iter();
            names.filter_map(name).collect()
        });
        let time = |time: ASN1Time| {
            let seconds = u64::try_from(time.timestamp()).unwrap_or(0);
            SystemTime::UNIX_EPOCH + Duration::from_secs(seconds)
        };
        Ok(Self {
            subject: subject.unwrap_or_default().to_owned(),
            names,
            begins: time(found.validity().not_before),
            expires: time(found.validity().not_after),
            fingerprint: fingerprint(&Sha256::digest(der)),
        })
    }

    /// Returns the names of this certificate, for the peer handshake.
    pub(crate) fn peer_names(&self) -> CertificateNames {
        CertificateNames {
            names: self.names.clone(),
        }
    }

    /// Returns the end of the validity period in RFC 3339 format.
    pub fn expiry(&self) -> String {
        format_rfc3339_seconds(self.expires).to_string()
    }
}

fn name(name: &GeneralName<'_>) -> Option<String> {
    match name {
        GeneralName::DNSName(name) => Some((*name).to_owned()),
        GeneralName::IPAddress(bytes) => {
            let address = <[u8; 4]>::try_from(*bytes).map(std::net::IpAddr::from);
            let address = address.or_else(|_| <[u8; 16]>::try_from(*bytes).map(Into::into));
            address.ok().map(|address| address.to_string())
        }
        _ => None,
    }
}

fn fingerprint(digest: &[u8]) -> String {
    let bytes: Vec<String> = digest
        .iter()
        .map(|byte| HEXUPPER.encode(&[*byte]))
        .collect();
    bytes.join(":")
}
