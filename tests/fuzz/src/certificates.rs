//! The three certificate files of a node, damaged or written by someone else.

use std::sync::LazyLock;

use arbitrary::{Arbitrary, Unstructured};
use data_encoding::BASE64;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};

use crate::damage::{Damage, damaged};

// Included by path: `load` is private to the server crate.
#[allow(dead_code, reason = "the server uses the rest")]
#[path = "../../../server/src/tls"]
mod tls {
    mod any_name;
    mod certificate;
    mod chain;
    mod client_acceptor;
    pub mod loaded;
}

/// The files of the node `a.example`, in DER: certificate, private key, CA certificate.
static VALID: LazyLock<[Vec<u8>; 3]> = LazyLock::new(|| {
    let key = || KeyPair::generate().expect("randomness");
    let mut authority = CertificateParams::default();
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let authority = CertifiedIssuer::self_signed(authority, key()).expect("an authority");
    let node = CertificateParams::new(["a.example".to_owned()]).expect("a name");
    let key = key();
    let node = node.signed_by(&key, &authority).expect("a certificate");
    let authority = authority.as_ref().der().to_vec();
    [node.der().to_vec(), key.serialize_der(), authority]
});

#[derive(Debug, Arbitrary)]
struct Input {
    /// Damage to the DER encoding of the files.
    inside: Vec<Damage>,
    /// Damage to the PEM text of the files.
    outside: Vec<Damage>,
}

/// Runs one input.
pub fn run(input: &[u8]) {
    let Ok(input) = Input::arbitrary(&mut Unstructured::new(input)) else {
        return;
    };
    let mut der = VALID.clone();
    for damage in input.inside.iter().take(4) {
        damaged(&mut der, damage);
    }
    let labels = ["CERTIFICATE", "PRIVATE KEY", "CERTIFICATE"];
    let mut files: [Vec<u8>; 3] = std::array::from_fn(|at| {
        let (label, text) = (labels[at], BASE64.encode(&der[at]));
        format!("-----BEGIN {label}-----\n{text}\n-----END {label}-----\n").into_bytes()
    });
    for damage in input.outside.iter().take(4) {
        damaged(&mut files, damage);
    }
    let loaded = tls::loaded::load(&files);
    if input.inside.is_empty() && input.outside.is_empty() {
        assert!(loaded.is_ok(), "{:?}", loaded.err());
    }
    // The CA did not sign anything else.
    if let Ok(loaded) = loaded {
        assert_eq!(loaded.chain.leaf().names, ["a.example"]);
    }
}
