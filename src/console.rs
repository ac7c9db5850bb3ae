//! `evermind console`: opens the web console, logged in.

use std::io::{self, Write as _};
use std::path::PathBuf;
use std::process::ExitCode;

use evermind_client::{Code, Error};
use evermind_process::exit::Failure;
use evermind_process::runtime::single_threaded;
use evermind_process::say;

use crate::cli::admin_connection::AdminToken;
use crate::cli::client_error::to_failure;
use crate::cli::connection::Connection;
use crate::cli::progress::{self, NO_RESPONSE_YET};
use crate::cli::{output, running_dev};

/// Open the web console in a browser, logged in
///
/// Logs in with the admin token if there is one, and otherwise with the API key. --api-key or
/// --api-key-file selects the API key. The address is also printed: it has a ticket that works
/// once, within 1 minute.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Only print the address
    #[arg(long)]
    print: bool,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    admin: AdminToken,
}

pub(crate) fn run(args: &Args) -> Result<ExitCode, Failure> {
    let client = if !args.connection.has_api_key_flag()
        && let Some(operator) = args.admin.client_if_given(&args.connection.nodes)?
    {
        operator
    } else {
        let client = args.connection.client()?;
        if args.connection.has_jwt() {
            return Err(Failure::usage("the console does not accept a JWT")
                .hint("log in with an API key or the admin token"));
        }
        client
    };
    // The same node each time, because a browser keeps its settings for each origin.
    let client = client.in_order().fail_fast();
    let login = progress::wait_for(&client, NO_RESPONSE_YET, client.console_login_url());
    let url = single_threaded()?.block_on(login).map_err(failure)?;
    let url = match args.connection.nodes.context()? {
        Some((_, context)) => context.public_url(&url),
        None => url,
    };
    output::line(&url)?;
    if !args.print {
        // A launcher can also fail after it has started, so the hint covers both cases.
        let _ = write_redirect(&url).and_then(open::that_detached);
        say!("hint: if no browser opens, visit this address within 1 minute");
    }
    Ok(ExitCode::SUCCESS)
}

/// Saves a page that redirects to `url`, and that only this user can read. Every user could read
/// the ticket in a browser's command line. The page stays, because the browser may open it after
/// this command has ended, and the next login replaces it.
fn write_redirect(url: &str) -> io::Result<PathBuf> {
    let directory = running_dev::directory();
    running_dev::create_private(&directory)?;
    let url = url.replace('&', "&amp;").replace('"', "&quot;");
    let mut page = tempfile::NamedTempFile::new_in(&directory)?;
    writeln!(
        page,
        r#"<!doctype html><meta charset="utf-8"><title>Evermind</title>
<meta http-equiv="refresh" content="0;url={url}"><a href="{url}">Open the console</a>"#
    )?;
    let path = directory.join("console.html");
    page.persist(&path)?;
    Ok(path)
}

fn failure(error: Error) -> Failure {
    let hint = match error.code() {
        Some(Code::NotFound | Code::MethodNotAllowed) => {
            "the node's console is disabled: try /console/ in a browser"
        }
        Some(Code::Unauthorized) => {
            "check that the admin token, or else the API key, belongs to this cluster"
        }
        _ => return to_failure(error),
    };
    to_failure(error).hint(hint)
}
