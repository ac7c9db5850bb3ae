//! The first API key of a cluster. It is never printed, because the output of a job is a log.

use evermind_api::{Secret, SecretKind, chosen_key_fault};
use evermind_client::Client;
use evermind_process::exit::Failure;
use evermind_process::runtime::no_randomness;
use evermind_process::{say, secret};

use crate::cli::client_error::to_failure;
use crate::cli::connection::{API_KEY, Nodes};
use crate::cli::contexts::Contexts;

pub(super) struct FirstKey<'a> {
    /// The key from the environment.
    given: Option<String>,
    /// The name of the context in use.
    context: Option<&'a str>,
}

impl<'a> FirstKey<'a> {
    /// Reads and checks the key in the environment, so that a bad key fails before the bootstrap.
    pub(super) fn new(nodes: &'a Nodes) -> Result<Self, Failure> {
        let (context, variables) = (nodes.context()?.map(|(name, _)| name), nodes.variables()?);
        let given = secret::read_or_variable("--api-key", API_KEY, (None, None), variables)?;
        if let Some(fault) = given.as_deref().and_then(chosen_key_fault) {
            return Err(Failure::usage(format!("{API_KEY}: {fault}"))
                .hint("correct the key, or unset the variable and its _FILE form"));
        }
        Ok(Self { given, context })
    }

    /// Adds the key to a cluster that has no licence yet, or that `is_restored` from a backup which
    /// may lack the key. Any other cluster stays as it is.
    pub(super) async fn add(self, client: &Client, is_restored: bool) -> Result<(), Failure> {
        let licences = client.licences(None).await.map_err(to_failure)?;
        let is_new = licences.value.licences.is_empty();
        if !is_new && !is_restored {
            return Ok(());
        }
        let source = match self.context {
            _ if self.given.is_some() => format!("the key from {API_KEY} or its _FILE form"),
            Some(name) => format!("saved in the context `{name}`"),
            None => String::new(),
        };
        let Some(key) = self.save(is_new)? else {
            if is_new {
                say!("warning: the cluster has no API key yet");
                say!(
                    "hint: repeat this command with {API_KEY}_FILE, or use `evermind licences create`"
                );
            }
            return Ok(());
        };
        client.add_first_key(&key).await.map_err(to_failure)?;
        if is_new {
            say!("the first API key is {source}");
        }
        Ok(())
    }

    /// Chooses the key, and saves it before the cluster gets it. The contexts file is locked
    /// meanwhile, so concurrent runs choose the same key.
    fn save(self, is_new: bool) -> Result<Option<String>, Failure> {
        let Some(name) = self.context else {
            return Ok(self.given);
        };
        let generated = Secret::new(SecretKind::ApiKey).map_err(no_randomness)?;
        Contexts::update(|all| {
            let saved = &mut all.get_mut(name)?.api_key;
            let key = self.given.or_else(|| saved.clone());
            let key = key.unwrap_or_else(|| generated.text().to_owned());
            // A restored cluster may know the saved key.
            if is_new || saved.is_none() {
                *saved = Some(key.clone());
            }
            Ok(Some(key))
        })
    }
}
