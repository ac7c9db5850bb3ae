//! The addresses of an endpoint.

use std::net::SocketAddr;

use parking_lot::Mutex;

use super::reply::TransportError;
use crate::endpoint::Endpoint;
use crate::resolver::{DnsError, LOOKUP_TIMEOUT, Resolver};

const ADDRESSES_MAX: usize = 16;

pub(crate) struct Host {
    pub(crate) endpoint: Endpoint,
    /// Empty until the first look-up has succeeded.
    addresses: Mutex<Vec<SocketAddr>>,
}

impl Host {
    pub(crate) fn new(endpoint: Endpoint) -> Self {
        let literal = endpoint.host_and_port().parse().ok();
        Self {
            endpoint,
            addresses: Mutex::new(literal.into_iter().collect()),
        }
    }

    pub(crate) fn address_count(&self) -> usize {
        self.addresses.lock().len()
    }

    /// Looks the name up, and returns its addresses in a ring that starts at the index `first`.
    pub(super) async fn resolve(
        &self,
        resolver: &Resolver,
        first: usize,
    ) -> Result<Vec<SocketAddr>, TransportError> {
        let name = self.endpoint.host_and_port();
        let found = resolver.resolve(&name, LOOKUP_TIMEOUT).await;
        let found = found
            .or_else(DnsError::or_last_known)
            .map_err(|error| TransportError::not_connected(&error))?;
        // Name servers rotate their answers, but an index must keep its address.
        let mut addresses = self.addresses.lock();
        addresses.retain(|address| found.contains(address));
        for address in found {
            if addresses.len() < ADDRESSES_MAX && !addresses.contains(&address) {
                addresses.push(address);
            }
        }
        let mut ring = addresses.clone();
        ring.rotate_left(first % addresses.len());
        Ok(ring)
    }
}
