//! Signs tokens without a JWT library, so that they can be malformed in any way.

use std::sync::LazyLock;

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::rsa::KeySize;
use aws_lc_rs::signature::{self, EcdsaKeyPair, Ed25519KeyPair, KeyPair as _, RsaKeyPair};
use data_encoding::BASE64URL_NOPAD;
use serde_json::{Value, json};

/// All RSA keys are the same, because generating one is slow.
static RSA: LazyLock<RsaKeyPair> =
    LazyLock::new(|| RsaKeyPair::generate(KeySize::Rsa2048).unwrap());

pub fn base64(bytes: impl AsRef<[u8]>) -> String {
    BASE64URL_NOPAD.encode(bytes.as_ref())
}

/// Returns `object` with the fields of `changes`. A `null` removes its field.
pub fn with(mut object: Value, changes: &Value) -> Value {
    let fields = object.as_object_mut().unwrap();
    fields.extend(changes.as_object().unwrap().clone());
    fields.retain(|_, value| !value.is_null());
    object
}

/// Encodes a token whose signature is the result of `sign`.
pub fn encode(
    header: impl AsRef<[u8]>,
    claims: impl AsRef<[u8]>,
    sign: impl FnOnce(&[u8]) -> Vec<u8>,
) -> String {
    let message = format!("{}.{}", base64(header), base64(claims));
    format!("{message}.{}", base64(sign(message.as_bytes())))
}

enum Pair {
    Rsa,
    Ecdsa(EcdsaKeyPair),
    Ed25519(Ed25519KeyPair),
}

/// A private key for one algorithm.
pub struct Key {
    id: String,
    algorithm: &'static str,
    pair: Pair,
}

impl Key {
    pub fn new(id: &str, algorithm: &'static str) -> Self {
        let ecdsa = |curve| Pair::Ecdsa(EcdsaKeyPair::generate(curve).unwrap());
        let pair = match algorithm {
            "ES256" => ecdsa(&signature::ECDSA_P256_SHA256_FIXED_SIGNING),
            "ES384" => ecdsa(&signature::ECDSA_P384_SHA384_FIXED_SIGNING),
            "EdDSA" => Pair::Ed25519(Ed25519KeyPair::generate().unwrap()),
            _ => Pair::Rsa,
        };
        Self {
            id: id.to_owned(),
            algorithm,
            pair,
        }
    }

    /// The public key: an `RSAPublicKey` in DER, or a point.
    pub fn public(&self) -> &[u8] {
        match &self.pair {
            Pair::Rsa => RSA.public_key().as_ref(),
            Pair::Ecdsa(pair) => pair.public_key().as_ref(),
            Pair::Ed25519(pair) => pair.public_key().as_ref(),
        }
    }

    /// The public key as a JWK (RFC 7518, section 6).
    pub fn jwk(&self) -> Value {
        let public = self.public();
        let parameters = match self.pair {
            // Two DER headers and a sign byte precede the modulus.
            Pair::Rsa => json!({ "kty": "RSA", "n": base64(&public[9..265]), "e": "AQAB" }),
            Pair::Ecdsa(_) => {
                let (x, y) = public[1..].split_at(public.len() / 2);
                let curve = format!("P-{}", x.len() * 8);
                json!({ "kty": "EC", "crv": curve, "x": base64(x), "y": base64(y) })
            }
            Pair::Ed25519(_) => json!({ "kty": "OKP", "crv": "Ed25519", "x": base64(public) }),
        };
        let usage = json!({ "kid": self.id, "alg": self.algorithm, "use": "sig" });
        with(parameters, &usage)
    }

    pub fn header(&self) -> Value {
        json!({ "alg": self.algorithm, "kid": self.id, "typ": "JWT" })
    }

    pub fn sign(&self, claims: &Value) -> String {
        self.sign_with(&json!({}), claims)
    }

    /// Signs with this key's algorithm, even if the `changes` to the header name another.
    pub fn sign_with(&self, changes: &Value, claims: &Value) -> String {
        self.sign_bytes(with(self.header(), changes).to_string(), claims.to_string())
    }

    pub fn sign_bytes(&self, header: impl AsRef<[u8]>, claims: impl AsRef<[u8]>) -> String {
        encode(header, claims, |message| self.signature(message))
    }

    fn signature(&self, message: &[u8]) -> Vec<u8> {
        let random = SystemRandom::new();
        let padding = match (&self.pair, self.algorithm) {
            (Pair::Ecdsa(pair), _) => return pair.sign(&random, message).unwrap().as_ref().into(),
            (Pair::Ed25519(pair), _) => return pair.sign(message).as_ref().into(),
            (_, "RS256") => &signature::RSA_PKCS1_SHA256,
            (_, "RS384") => &signature::RSA_PKCS1_SHA384,
            (_, "RS512") => &signature::RSA_PKCS1_SHA512,
            (_, "PS256") => &signature::RSA_PSS_SHA256,
            (_, "PS384") => &signature::RSA_PSS_SHA384,
            (_, "PS512") => &signature::RSA_PSS_SHA512,
            (_, other) => panic!("unknown algorithm {other}"),
        };
        let mut signature = vec![0; RSA.public_modulus_len()];
        RSA.sign(padding, &random, message, &mut signature).unwrap();
        signature
    }
}
