//! Connects to peers by host name.

use std::io;
use std::time::Duration;

use evermind_client::Resolver;
use evermind_raft::peer::{Connect, PeerStream, Tcp};
use futures_util::future::BoxFuture;

/// A TCP connector that resolves host names in the background.
pub(crate) struct TcpWithDns;

impl Connect for TcpWithDns {
    fn resolve<'a>(
        &'a self,
        address: &'a str,
        within: Duration,
    ) -> BoxFuture<'a, io::Result<Vec<String>>> {
        Box::pin(async move {
            let found = Resolver::system().resolve(address, within).await;
            let found = found.map_err(io::Error::other)?;
            Ok(found.iter().map(ToString::to_string).collect())
        })
    }

    fn connect(&self, address: String) -> BoxFuture<'static, io::Result<PeerStream>> {
        Tcp.connect(address)
    }
}
