//! One connection of a gateway.

use std::future::Future;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use evermind_lock::command::{KeyHash, KeyId, LicenceId};
use evermind_lock::conditional::TargetState;
use evermind_lock::key_terms::Permission;
use evermind_lock::names::{Key, TenantId};
use evermind_lock::outcome::Refusal;
use evermind_protocol::Code;

use super::pipeline::{self, Intent, Pipeline};
use crate::admission::Purpose;
use crate::admission::slots::Slot;
use crate::backend::Backend;
use crate::contract::problem::Problem;
use crate::contract::secrets::hash;
use crate::request::auth::{
    Authenticated, authenticate_key, check_acquire, check_key, check_token,
};
use crate::request::connection::{ClientConnection, full};
use crate::request::state::AppState;
use crate::tokens::{CHECK_COST, Token};

/// The factor by which a command costs more before the login. Each such command needs a socket
/// write of its own, and perhaps the hash of a key.
const UNAUTHENTICATED_WEIGHT: usize = 8;

/// The slot and the API key of one connection. Dropping it frees the slot.
pub struct GatewayClient<B> {
    state: Arc<AppState<B>>,
    address: IpAddr,
    slot: Arc<Slot>,
    login: Option<Login>,
    /// True until the first call of [`Self::wait_to_start`].
    is_new: bool,
}

struct Login {
    /// Each pipeline is authenticated and limited like a request.
    api_key: Box<[u8]>,
    hash: KeyHash,
    key_id: KeyId,
    licence: LicenceId,
    tenant: TenantId,
    /// The refusal of every lock command, if the key lacks the permission `acquire`.
    forbidden: Option<Refusal>,
    token: Option<Arc<Token>>,
}

impl<B: Backend> GatewayClient<B> {
    pub(super) fn new(state: &Arc<AppState<B>>, address: IpAddr, slot: Arc<Slot>) -> Self {
        Self {
            state: Arc::clone(state),
            address,
            slot,
            login: None,
            is_new: true,
        }
    }

    /// Returns the address of the client, or of a proxy in front of the node.
    pub fn address(&self) -> IpAddr {
        self.address
    }

    /// Fails if the node had no room for this connection, which must then be closed.
    pub fn check_room(&self) -> Result<(), Problem> {
        if self.slot.is_health() {
            return Err(full());
        }
        Ok(())
    }

    /// Returns `false` if the connection was beyond its licence's share at its latest command, so
    /// that its acquire would be refused.
    pub fn has_share(&self) -> bool {
        self.slot.check_room().is_ok()
    }

    /// Resolves when the connection must close to make room for another. That never happens while
    /// its operations run.
    pub fn evicted(&self) -> impl Future<Output = ()> + Send + use<B> {
        let slot = Arc::clone(&self.slot);
        async move { slot.evicted().await }
    }

    /// Returns the tenant of the connection's API key; `None` without a valid key.
    pub fn tenant(&self) -> Option<&TenantId> {
        self.login.as_ref().map(|login| &login.tenant)
    }

    /// Returns the licence and the id of the connection's API key; `None` without a valid key.
    pub fn key(&self) -> Option<(LicenceId, KeyId)> {
        self.login
            .as_ref()
            .map(|login| (login.licence, login.key_id))
    }

    /// Returns `true` if the connection has logged in with an API key that is no longer valid. That
    /// does not apply to a token, which another trust rule may accept.
    pub fn is_revoked(&self) -> bool {
        let login = self.login.as_ref().filter(|login| login.token.is_none());
        login.is_some_and(|login| check_key(&self.state, login.key_id).is_err())
    }

    /// Fails if the connection has an API key without the permission `acquire`.
    pub fn check_acquire(&self) -> Result<(), Problem> {
        let forbidden = self
            .login
            .as_ref()
            .and_then(|login| login.forbidden.clone());
        forbidden.map_or(Ok(()), |refusal| Err(refusal.into()))
    }

    /// Returns the time until the connection's token expires, when the connection must be closed;
    /// `None` unless it logged in with a JSON Web Token.
    pub fn expires_in(&self) -> Option<Duration> {
        let token = self.login.as_ref()?.token.as_ref()?;
        Some(token.lifetime.left(self.state.wall_ms()))
    }

    /// Makes `api_key` the key of this connection. A failure keeps the earlier key.
    pub async fn log_in(&mut self, api_key: &[u8]) -> Result<(), Problem> {
        let auth = self.authenticate(api_key).await;
        self.slot.end_request(false);
        let Authenticated { caller, token, .. } = auth?;
        self.login = Some(Login {
            api_key: api_key.into(),
            hash: hash(api_key),
            key_id: caller.id,
            licence: caller.licence,
            forbidden: check_acquire(&caller).err(),
            tenant: caller.tenant,
            token,
        });
        Ok(())
    }

    /// Fails if the connection has a token that is no longer accepted, for example because its issuer
    /// has withdrawn the signing key. The connection must then be closed.
    pub async fn recheck_token(&mut self) -> Result<(), Problem> {
        let Some(login) = self.login.as_ref().filter(|login| login.token.is_some()) else {
            return Ok(());
        };
        let AppState {
            tokens, backend, ..
        } = &*self.state;
        if tokens.remembered(backend, &login.hash).is_none() {
            // After a change of the rules or the keys, all connections of a tenant get here at once.
            self.wait_as(login, CHECK_COST).await;
        }
        match tokens.recheck(backend, &login.api_key, login.hash, login.key_id) {
            Ok(()) if check_key(&self.state, login.key_id).is_ok() => Ok(()),
            // Waiting for the issuer would delay a client that already has a newer token.
            Err(problem) if problem.refuses_key() => Err(problem),
            // Another rule accepts the token, or the keys that could do so have yet to arrive.
            _ => {
                let token = login.api_key.clone();
                Box::pin(self.log_in(&token)).await
            }
        }
    }

    /// Waits until the connection may do as much work as starting `cost` operations. Call it for
    /// all commands, valid or not, so that one licence's connections cannot delay the others.
    ///
    /// Fails if the connection's API key is no longer valid, or its token has expired. The connection
    /// must then be closed. A token also needs [`Self::recheck_token`].
    pub async fn wait_to_start(&mut self, cost: usize) -> Result<(), Problem> {
        let is_first = std::mem::take(&mut self.is_new);
        let Some(login) = &self.login else {
            // The first command is usually the login, which must not wait behind a flood.
            if !is_first {
                self.state
                    .fair_queue
                    .start_unauthenticated(self.address, cost * UNAUTHENTICATED_WEIGHT)
                    .await;
            }
            return Ok(());
        };
        match login.token.as_deref() {
            None => check_key(&self.state, login.key_id)?,
            token => check_token(&self.state, token)?,
        }
        // A pooled connection may send only `PING` for a long time. Every command therefore resets
        // the idle time by which connections are evicted.
        self.slot.accept_key();
        self.slot.end_request(false);
        self.wait_as(login, cost).await;
        Ok(())
    }

    /// Authenticates 1 to 256 commands that the connection has sent together, and takes their
    /// permits.
    pub async fn begin(&self, count: usize) -> Result<Pipeline<B>, Problem> {
        let Some(login) = &self.login else {
            return Err(Problem::new(Code::Unauthorized, "no API key was sent"));
        };
        let auth = self.authenticate(&login.api_key).await;
        auth.and_then(|auth| Pipeline::new(&self.state, &self.slot, auth, count))
            .inspect_err(|_| self.slot.end_request(false))
    }

    /// Counts a command in the metrics. `failure` is the code that the same request has over HTTP.
    pub fn count(&self, intent: Intent, failure: Option<Code>, duration: Duration) {
        pipeline::count(&self.state, intent, failure, duration);
    }

    /// Logs that the listener has refused commands of this connection with `problem`.
    pub fn note_refusal(&self, problem: &Problem) {
        if let Some(login) = &self.login {
            self.state.refusal_log.note(login.licence, problem);
        }
    }

    /// Returns `true` if the lock `key` has neither a holder nor a delay. Fails like [`Self::state_of`].
    pub fn is_vacant(&self, key: &Key) -> Result<bool, Problem> {
        Ok(match self.state_of(key)? {
            TargetState::Free => true,
            TargetState::Foreign { expires_at_ms } => expires_at_ms.is_none(),
            TargetState::Stored { .. } => false,
        })
    }

    /// Returns the state of the lock `key` in this node's table, which may be stale. Fails unless the
    /// connection's API key may acquire that lock.
    pub fn state_of(&self, key: &Key) -> Result<TargetState, Problem> {
        let found = self.login.as_ref().and_then(|login| {
            self.state.find_local(|table| {
                let caller = table.api_key_by_id(login.key_id)?;
                let state = table.target_state(&caller.tenant, &key.clone().into());
                Some((caller.terms, state))
            })
        });
        let (terms, state) = found.ok_or(Refusal::Unauthorized)?;
        if let Some(terms) = terms {
            terms.check(Permission::Acquire, Some(key.as_str()))?;
        }
        Ok(state)
    }

    async fn wait_as(&self, login: &Login, cost: usize) {
        // Unlike a batch, a pipeline cannot be refused as a whole. Its socket applies backpressure.
        if login.forbidden.is_some() {
            self.state.fair_queue.start_as_reader(cost).await;
        } else {
            self.state
                .fair_queue
                .wait_to_start(login.licence, cost)
                .await;
        }
    }

    async fn authenticate(&self, api_key: &[u8]) -> Result<Authenticated, Problem> {
        if !self.slot.begin_request() {
            return Err(full());
        }
        let connection = ClientConnection {
            address: self.address,
            // Only console logins depend on it.
            is_tls: false,
            slot: Some(Arc::clone(&self.slot)),
        };
        authenticate_key(&self.state, api_key, &connection, Purpose::Pipeline)
            .await?
            .into_result()
    }
}
