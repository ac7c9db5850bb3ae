//! The limit: the cost of HTTP, a group commit and two followers, without consensus and locks.

use anyhow::Result;

use super::{Kind, Setup, System};
use crate::http::EvermindClient;
use crate::limit::API_KEY;
use crate::server::{Server, free_ports, until};

pub(crate) struct Limit {
    servers: Vec<Server>,
    address: String,
}

impl System for Limit {
    type Client = EvermindClient;

    async fn start(setup: &Setup) -> Result<Self> {
        let program = &setup.program;
        let ports = free_ports(3)?;
        let address = |index: usize| format!("127.0.0.1:{}", ports[index]);
        let log = |name: &str| setup.dir.join(name).display().to_string();
        let leader = [
            "limit-leader".to_owned(),
            "--listen".to_owned(),
            address(0),
            "--file".to_owned(),
            log("leader.data"),
            "--followers".to_owned(),
            format!("{},{}", address(1), address(2)),
        ];
        let mut servers = vec![Server::start(&setup.dir, "leader", program, &leader)?];
        for index in 1..3 {
            let name = format!("follower-{index}");
            let follower = [
                "limit-follower".to_owned(),
                "--listen".to_owned(),
                address(index),
                "--file".to_owned(),
                log(&format!("{name}.data")),
            ];
            servers.push(Server::start(&setup.dir, &name, program, &follower)?);
        }
        // The leader listens once its followers are connected.
        until("the limit", &mut servers, async || {
            EvermindClient::raw(&address(0), API_KEY).await
        })
        .await?;
        Ok(Self {
            servers,
            address: address(0),
        })
    }

    async fn clients(&mut self, _: Kind, count: usize) -> Result<Vec<EvermindClient>> {
        let mut clients = Vec::with_capacity(count);
        for _ in 0..count {
            clients.push(EvermindClient::raw(&self.address, API_KEY).await?);
        }
        Ok(clients)
    }

    fn servers(&self) -> &[Server] {
        &self.servers
    }

    fn leader(&self) -> usize {
        0
    }
}
