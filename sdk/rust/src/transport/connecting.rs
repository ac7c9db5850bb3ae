//! Opens the connections of a transport.

use std::sync::Arc;
use std::time::Duration;

use rustls::ClientConfig;

use super::{Connection, Host, Transport, TransportError};
use crate::clock::Moment;
use crate::connect_error::ConnectError;
use crate::endpoint::Endpoint;

impl Transport {
    pub(crate) fn host(&self, endpoint: &Endpoint) -> Host {
        Host::new(endpoint.clone(), self.proxies.find(endpoint))
    }

    /// Opens a connection, and returns it with the rest of `timeout`. The DNS look-up has its own
    /// timeout, so that slow DNS is not mistaken for an unresponsive node.
    pub(crate) async fn connect(
        &self,
        host: &Host,
        address_index: usize,
        timeout: Duration,
    ) -> Result<(Connection, Duration), TransportError> {
        let addresses = host.resolve(&self.resolver, address_index).await?;
        let until = Moment::now().plus(timeout);
        loop {
            let tls = self.tls.get();
            // On the heap, because a TLS handshake would enlarge the future of every request.
            let opening = Box::pin(Connection::open(
                host,
                &addresses,
                self.with_certificate(&tls),
            ));
            let error = match tokio::time::timeout(until.left(), opening).await {
                Ok(Ok(connection)) => return Ok((connection, until.left())),
                Ok(Err(error)) => error,
                Err(_) => return Err(TransportError::connect_timeout()),
            };
            // An untrusted certificate may end the call, so the newest CA file gets its chance.
            if ConnectError::find(&error).is_some_and(ConnectError::is_certificate) {
                self.tls.reload();
            }
            if Arc::ptr_eq(&tls, &self.tls.get()) {
                let error = TransportError::not_connected(&error);
                self.reload_refused_certificate(&error);
                return Err(error);
            }
        }
    }

    pub(super) fn reload_refused_certificate(&self, error: &TransportError) {
        if let TransportError::NotConnected(_, Some(ConnectError::ClientCertificate)) = error
            && let Some(certificate) = &self.client_certificate
        {
            certificate.reload();
        }
    }

    /// Adds the client certificate to `tls`. The copy shares the sessions that can be resumed.
    fn with_certificate(&self, tls: &Arc<ClientConfig>) -> Arc<ClientConfig> {
        let mut tls = Arc::clone(tls);
        if let Some(certificate) = &self.client_certificate {
            Arc::make_mut(&mut tls).client_auth_cert_resolver = certificate.current();
        }
        tls
    }
}
