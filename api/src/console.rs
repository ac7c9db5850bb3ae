//! Logins to the web console.

pub(crate) mod browsers;
