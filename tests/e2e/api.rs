//! The HTTP API: contract, authentication, accounts, metrics and invalid input.

mod accounts;
mod audit;
mod authentication;
mod bad_http;
mod bad_json;
mod batches;
mod metering;
mod metrics;
mod secrets_in_logs;
mod tls;
