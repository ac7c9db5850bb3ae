//! Logins to the web console.

use evermind_protocol::ConsoleTicket;
use http::Method;
use serde::Deserialize;

use super::{CallSpec, Client, encode, parse};
use crate::error::Error;

impl Client {
    /// Returns an address that opens the web console, logged in with this client's credentials. It
    /// is a secret, and works once, within 1 minute.
    ///
    /// # Errors
    ///
    /// Fails if the credentials are rejected.
    pub async fn console_login_url(&self) -> Result<String, Error> {
        let reply = self
            .send(CallSpec::new(Method::POST, "/console/ticket"))
            .await?;
        let endpoint = reply.endpoint.clone();
        let ticket = parse::<ConsoleTicket>(reply)?.value.ticket;
        Ok(format!("{endpoint}/console/#ticket={}", encode(&ticket)))
    }

    /// Returns the tenant of this client's API key, or `None` for an admin token.
    ///
    /// # Errors
    ///
    /// Fails if the credentials are rejected. The console accepts no JSON Web Token.
    pub async fn tenant(&self) -> Result<Option<String>, Error> {
        #[derive(Deserialize)]
        struct Visitor {
            identity: Option<String>,
        }
        let reply = self.send(CallSpec::get("/console/session")).await?;
        Ok(parse::<Visitor>(reply)?.value.identity)
    }
}
