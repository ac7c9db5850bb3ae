//! Validates a node's certificate files and builds its rustls configurations.

use std::sync::Arc;

use evermind_lock::command::NodeId;
use rustls::client::danger::ServerCertVerifier as _;
use rustls::client::{Resumption, WebPkiServerVerifier};
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::version::TLS13;
use rustls::{ClientConfig, RootCertStore, ServerConfig};

use super::certificate::{Certificate, node_name};
use super::chain::{Chain, certificates};

/// The rustls configurations built from one version of the certificate files.
#[derive(Debug)]
pub struct Loaded {
    pub(super) http: Arc<ServerConfig>,
    pub(super) accept_peers: Arc<ServerConfig>,
    pub(super) dial_peers: Arc<ClientConfig>,
    /// The certificate chain of the node.
    pub chain: Chain,
    pub(super) verifier: Arc<dyn ClientCertVerifier>,
    /// The node id in the certificate.
    pub node: NodeId,
    pub(crate) cluster: String,
}

impl Loaded {
    /// Returns `true` if both certificates name the same node and cluster.
    pub(super) fn is_for_node_of(&self, other: &Self) -> bool {
        (self.node, &self.cluster) == (other.node, &other.cluster)
    }
}

/// Validates the PEM contents of the certificate, key and CA files.
pub(crate) fn load([chain_pem, key, authorities]: &[Vec<u8>; 3]) -> Result<Loaded, String> {
    let text = |error: rustls::Error| error.to_string();
    let provider = Arc::new(aws_lc_rs::default_provider());
    let chain = certificates(chain_pem)?;
    let key = PrivateKeyDer::from_pem_slice(key)
        .map_err(|error| format!("invalid private key: {error}"))?;
    let mut roots = RootCertStore::empty();
    for authority in certificates(authorities)? {
        roots.add(authority).map_err(text)?;
    }
    let roots = Arc::new(roots);
    let certificate = Certificate::read(&chain[0])?;
    let Some((node, cluster)) = certificate.node() else {
        return Err(format!(
            "the certificate is valid for {:?} but has no node name: it needs a DNS name like n1.prod.evermind",
            certificate.names
        ));
    };
    let (node, cluster) = (node, cluster.to_owned());

    // Peers verify it in the same way, as a client and as a server.
    let verifier = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone())
        .build()
        .map_err(|error| error.to_string())?;
    verifier
        .verify_client_cert(&chain[0], &chain[1..], UnixTime::now())
        .map_err(text)?;
    let name =
        ServerName::try_from(node_name(node, &cluster)).map_err(|error| error.to_string())?;
    WebPkiServerVerifier::builder_with_provider(roots.clone(), provider.clone())
        .build()
        .map_err(|error| error.to_string())?
        .verify_server_cert(&chain[0], &chain[1..], &name, &[], UnixTime::now())
        .map_err(text)?;

    let mut http = ServerConfig::builder_with_provider(provider.clone())
        .with_safe_default_protocol_versions()
        .map_err(text)?
        .with_no_client_auth()
        .with_single_cert(chain.clone(), key.clone_key())
        .map_err(text)?;
    http.alpn_protocols = vec![b"http/1.1".to_vec()];
    http.ticketer = aws_lc_rs::Ticketer::new().map_err(text)?;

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
        http: Arc::new(http),
        accept_peers: Arc::new(accept_peers),
        dial_peers: Arc::new(dial_peers(provider, roots, chain, key).map_err(text)?),
        chain: Chain::read(chain_pem, Some(authorities))?,
        verifier,
        node,
        cluster,
    })
}

fn dial_peers(
    provider: Arc<CryptoProvider>,
    roots: Arc<RootCertStore>,
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<ClientConfig, rustls::Error> {
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13])?
        .with_root_certificates(roots)
        .with_client_auth_cert(chain, key)?;
    config.resumption = Resumption::disabled();
    // SNI would reveal the node and cluster names in clear text, and no peer needs it.
    config.enable_sni = false;
    Ok(config)
}
