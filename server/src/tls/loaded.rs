//! Validates a node's certificate files and builds its rustls configurations.

use std::net::Ipv4Addr;
use std::sync::Arc;

use evermind_text::pem::unindent;
use rustls::client::Resumption;
use rustls::client::danger::ServerCertVerifier as _;
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::sign::CertifiedKey;
use rustls::version::TLS13;
use rustls::{ClientConfig, RootCertStore, ServerConfig};

use super::any_name::AnyName;
use super::chain::{Chain, certificates};
use super::client_acceptor::ClientAcceptor;

/// The rustls configurations built from one version of the certificate files.
#[derive(Debug)]
pub struct Loaded {
    pub(super) accept_clients: Arc<ClientAcceptor>,
    pub(super) accept_peers: Arc<ServerConfig>,
    pub(super) dial_peers: Arc<ClientConfig>,
    /// The certificate chain of the node.
    pub chain: Chain,
    pub(super) verifier: Arc<dyn ClientCertVerifier>,
}

impl Loaded {
    /// Returns `true` if this certificate covers the node's name, or the node has no name yet.
    pub(super) fn identifies(&self, name: Option<&String>) -> bool {
        name.is_none_or(|name| self.chain.leaf().peer_names().covers(name))
    }
}

/// Validates the PEM contents of the certificate, key and CA files.
pub(crate) fn load([chain_pem, key, authorities]: &[Vec<u8>; 3]) -> Result<Loaded, String> {
    let text = |error: rustls::Error| error.to_string();
    let provider = Arc::new(aws_lc_rs::default_provider());
    let chain = certificates(chain_pem)?;
    let key = PrivateKeyDer::from_pem_slice(&unindent(key))
        // The parser's error can quote a line of the key.
        .map_err(|_| "the key file has no unencrypted private key in PEM")?;
    let mut roots = RootCertStore::empty();
    for authority in certificates(authorities)? {
        roots.add(authority).map_err(text)?;
    }
    let roots = Arc::new(roots);

    // Peers verify it in the same way, as a client and as a server.
    let verifier = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone())
        .build()
        .map_err(|error| error.to_string())?;
    verifier
        .verify_client_cert(&chain[0], &chain[1..], UnixTime::now())
        .map_err(text)?;
    let servers = AnyName::new(Some(roots), &provider);
    let name = ServerName::from(std::net::IpAddr::from(Ipv4Addr::LOCALHOST));
    servers
        .verify_server_cert(&chain[0], &chain[1..], &name, &[], UnixTime::now())
        .map_err(text)?;

    let certified = CertifiedKey::from_der(chain.clone(), key.clone_key(), &provider);
    let accept_clients = certified.and_then(ClientAcceptor::new).map_err(text)?;

    let mut accept_peers = ServerConfig::builder_with_provider(provider.clone())
        .with_protocol_versions(&[&TLS13])
        .map_err(text)?
        .with_client_cert_verifier(Arc::clone(&verifier))
        .with_single_cert(chain.clone(), key.clone_key())
        .map_err(text)?;
    // Disable session resumption, so that every peer connection presents its certificate.
    accept_peers.session_storage = Arc::new(NoServerSessionStorage {});
    accept_peers.send_tls13_tickets = 0;

    Ok(Loaded {
        accept_clients: Arc::new(accept_clients),
        accept_peers: Arc::new(accept_peers),
        dial_peers: Arc::new(dial_peers(provider, servers, chain, key).map_err(text)?),
        chain: Chain::read(chain_pem, Some(authorities))?,
        verifier,
    })
}

/// Verifies only the chain of a peer. The peer handshake checks its names, because only that knows
/// which node has answered.
fn dial_peers(
    provider: Arc<CryptoProvider>,
    servers: AnyName,
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<ClientConfig, rustls::Error> {
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13])?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(servers))
        .with_client_auth_cert(chain, key)?;
    config.resumption = Resumption::disabled();
    // SNI would reveal the node and cluster names in clear text, and no peer needs it.
    config.enable_sni = false;
    Ok(config)
}
