//! Flags for the commands that read the cluster's status with either credential.

use evermind_client::Client;
use evermind_process::exit::Failure;

use super::admin_connection::AdminToken;
use super::connection::{ANSWER_GRACE, Connection};

/// The cluster to connect to, and the admin token or an API key.
#[derive(Debug, clap::Args)]
pub(crate) struct StatusConnection {
    #[command(flatten)]
    pub(crate) with_key: Connection,
    #[command(flatten)]
    admin: AdminToken,
}

impl StatusConnection {
    /// Returns `true` if no flag, variable or context gives a credential, not even an invalid one.
    pub(crate) fn lacks_credential(&self) -> bool {
        let nodes = &self.with_key.nodes;
        let (Ok(target), Ok(variables)) = (nodes.target(), nodes.variables()) else {
            return false;
        };
        !self.admin.has_flag()
            && !self.with_key.has_api_key_flag()
            && target.saved.admin_token.is_none()
            && target.saved.api_key.is_none()
            && matches!(self.admin.given(variables), Ok(None))
            && !self.with_key.has_given_api_key()
    }

    /// Returns a client with a 3 s response timeout, and `true` if it has the admin token.
    ///
    /// A flag overrides a variable, and a variable the context. If both credentials have the same
    /// source, the admin token is used, because an API key can expire or be revoked.
    pub(crate) fn client_of_all(&self) -> Result<(Client, bool), Failure> {
        let nodes = &self.with_key.nodes;
        let saved = &nodes.target()?.saved;
        let is_operator = if self.admin.has_flag() || self.with_key.has_api_key_flag() {
            self.admin.has_flag()
        } else {
            let given = self.admin.given(nodes.variables()?);
            match (given, self.with_key.has_given_api_key()) {
                // On a node's machine, the variable may name the tokens of all operators.
                (Ok(Some(_)), _) | (Err(_), false) => true,
                (_, true) => false,
                (Ok(None), false) if saved.admin_token.is_some() => true,
                (Ok(None), false) if saved.api_key.is_some() => false,
                (Ok(None), false) => {
                    let hint = "select a context with `evermind context use`, or set --admin-token-file or --api-key-file; on a node, `evermind healthcheck --config node.toml` and `evermind doctor --config node.toml` need neither";
                    return Err(nodes.missing(
                        "admin token or API key",
                        "--admin-token-file",
                        hint,
                    ));
                }
            }
        };
        let client = if is_operator {
            self.admin.client(nodes)?
        } else {
            self.with_key.client()?
        };
        Ok((client.with_response_timeout(ANSWER_GRACE), is_operator))
    }
}
