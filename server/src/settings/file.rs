//! Reads the TOML file of a node. The file holds secrets, so no error quotes a line or a value.

use std::path::Path;

use evermind_process::exit::Failure;

use super::Settings;

/// No setting has a longer name.
const KEY_LEN_MAX: usize = 24;

pub(super) fn read(path: &Path) -> Result<Settings, Failure> {
    let text = std::fs::read_to_string(path).map_err(|error| {
        Failure::new(format!(
            "cannot read {} (--config): {error}",
            path.display()
        ))
        .hint("--config expects the file that `evermind init` wrote, readable by this user")
    })?;
    parse(&text).map_err(|mut failure| {
        failure.message = format!("{}: {}", path.display(), failure.message);
        failure
    })
}

pub(super) fn parse(text: &str) -> Result<Settings, Failure> {
    let mut settings: Settings = toml::from_str(text).map_err(|error| {
        let before = text.bytes().take(error.span().map_or(0, |span| span.start));
        let line = before.filter(|byte| *byte == b'\n').count() + 1;
        Failure::usage(format!("line {line}: {}", without_values(error.message()))).hint(
            "the keys are the flags of `evermind serve` without the leading dashes, for example \
             data-dir = \"/var/lib/evermind\"",
        )
    })?;
    settings.check_secrets("file")?;
    Ok(settings)
}

/// Removes the input that an error message quotes. The messages for syntax errors quote none.
fn without_values(message: &str) -> String {
    let (found, expected) = message.rsplit_once(", expected ").unwrap_or((message, ""));
    if let Some(key) = found.strip_prefix("unknown field `") {
        // A line of a PEM key that is outside its quotes looks like a key too.
        let key = key.trim_end_matches('`');
        let is_word = key
            .bytes()
            .all(|b| b.is_ascii_lowercase() || b"-_".contains(&b));
        return if is_word && key.len() <= KEY_LEN_MAX {
            format!("unknown setting `{key}`")
        } else {
            "unknown setting".to_owned()
        };
    }
    let quoting = ["invalid type", "invalid value", "unknown variant"];
    if quoting.iter().any(|start| found.starts_with(start)) {
        return format!("invalid value, expected {expected}");
    }
    // Our own parsers put the value in double quotes.
    match (message.split_once('"'), message.rsplit_once('"')) {
        (Some((before, _)), Some((_, after))) if !before.ends_with('`') => {
            format!("{before}\"…\"{after}")
        }
        _ => message.to_owned(),
    }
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
            assert!(key.len() <= KEY_LEN_MAX, "{key}");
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
