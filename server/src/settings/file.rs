//! Reads the TOML file of a node. The file holds secrets, so no error quotes a line or a value.

use std::path::Path;

use evermind_process::exit::{Failure, OTHER};
use evermind_process::{file, toml_text};

use super::Settings;

pub(super) fn read(path: &Path) -> Result<Settings, Failure> {
    // The file may appear later, so a supervisor should try again.
    let text = file::read("--config", path).map_err(|failure| failure.code(OTHER))?;
    parse(&text).map_err(|mut failure| {
        failure.message = format!("{}: {}", path.display(), failure.message);
        failure
    })
}

pub(super) fn parse(text: &str) -> Result<Settings, Failure> {
    let mut settings: Settings = toml_text::parse(text).map_err(|why| {
        Failure::usage(why.replace("unknown field", "unknown setting")).hint(
            "the keys are the flags of `evermind serve` without the leading dashes, for example \
             data-dir = \"/var/lib/evermind\"",
        )
    })?;
    settings.check_secrets("file")?;
    Ok(settings)
}

#[cfg(test)]
mod tests {
    use clap::Args as _;

    use super::*;

    const SECRET: &str = "73910462857391046";

    #[test]
    fn an_unknown_setting_is_reported_with_its_line() {
        let error = parse("backup-keep = 1\nnode_name = 'x'").unwrap_err();
        assert_eq!(error.message, "line 2: unknown setting `node_name`");
    }

    #[test]
    fn every_path_setting_refuses_a_secret() {
        let command = Settings::augment_args(clap::Command::new("evermind"));
        let path = clap::builder::ValueParser::path_buf().type_id();
        let paths = command
            .get_arguments()
            .filter(|it| it.get_value_parser().type_id() == path);
        let keys: Vec<_> = paths.filter_map(clap::Arg::get_long).collect();
        assert!(keys.contains(&"audit-log"));
        for key in keys {
            let message = parse(&format!("{key} = 'evk_{SECRET}'"))
                .unwrap_err()
                .message;
            assert!(
                message.contains(key) && !message.contains(SECRET),
                "{message}"
            );
        }
    }

    #[test]
    fn no_error_quotes_a_secret() {
        let mut texts = [
            "cluster-secret = \"S",
            "cluster-secret = aS",
            "cluster-secret = SS",
            "cluster-secret = SSS",
            "cluster-secret = \"S\\q\"",
            "cluster-secret = 'S' S",
            "cluster-secret = 'a'\ncluster-secret = 'S'",
            "ca-key = \"\"\"\nS",
            "ca-key = -----BEGIN PRIVATE KEY-----\nS",
            "MIGHS = 1",
            "MIGHS==",
            "S = 1\nS = 2",
            "[S]",
        ]
        .map(str::to_owned)
        .to_vec();
        // A secret under any key, with any type.
        let command = Settings::augment_args(clap::Command::new("evermind"));
        for key in command.get_arguments().filter_map(clap::Arg::get_long) {
            assert!(key.len() <= toml_text::KEY_LEN_MAX, "{key}");
            let values = ["S", "'aS!'", "'Sx'", "['aS!']", "[S]", "{ S = 'S' }"];
            texts.extend(values.map(|value| format!("{key} = {value}")));
        }
        let errors = texts.iter().filter_map(|text| {
            let failure = parse(&text.replace('S', SECRET)).err()?;
            Some((text, failure.message))
        });
        let errors: Vec<_> = errors.collect();
        assert!(errors.len() > texts.len() / 2);
        for (text, message) in errors {
            assert!(!message.contains(SECRET), "{text}: {message}");
        }
    }
}
