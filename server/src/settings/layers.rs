//! Merges a node's settings: flags override environment variables, which override the TOML file.

use std::ffi::OsString;
use std::path::Path;

use clap::{ArgMatches, Args as _};
use evermind_process::exit::Failure;
use evermind_process::list;

use super::{Settings, variable};
use super::{file, unknown_variables};

pub(crate) fn settings(
    flags: &ArgMatches,
    file: Option<&Path>,
    cli: &clap::Command,
) -> Result<Settings, Failure> {
    unknown_variables::check(std::env::vars_os(), cli)?;
    let mut settings = file_and_variables(file)?;
    settings.override_with(flags, "command line")?;
    Ok(settings)
}

pub(crate) fn file_and_variables(path: Option<&Path>) -> Result<Settings, Failure> {
    let mut settings = path.map(file::read).transpose()?.unwrap_or_default();
    settings.override_with(&variables(|name| std::env::var_os(name))?, "environment")?;
    Ok(settings)
}

/// Parses `EVERMIND_DATA_DIR` exactly like `--data-dir`, and so on for each setting. An empty
/// variable counts as unset. `EVERMIND_LOG` is an alias of `EVERMIND_LOG_LEVEL`.
fn variables(read: impl Fn(&str) -> Option<OsString>) -> Result<ArgMatches, Failure> {
    let command = Settings::augment_args(clap::Command::new("evermind").no_binary_name(true));
    let mut words: Vec<OsString> = Vec::new();
    let mut given = Vec::new();
    let read = |name: &str| read(name).filter(|value| !value.is_empty());
    for setting in command.get_arguments() {
        let Some(flag) = setting.get_long() else {
            continue;
        };
        let name = variable(flag);
        let alias = (flag == "log-level")
            .then(|| read("EVERMIND_LOG"))
            .flatten();
        let mut value = read(&name).or(alias).unwrap_or_default();
        if let (Some(_), Some(text)) = (setting.get_value_delimiter(), value.to_str()) {
            value = list::items(text).join(",").into();
        }
        if value.is_empty() {
            continue;
        }
        let mut word = OsString::from(format!("--{flag}="));
        word.push(value);
        words.push(word);
        given.push(name);
    }
    command.try_get_matches_from(words).map_err(|error| {
        let text = error.to_string();
        let first = text
            .lines()
            .next()
            .unwrap_or_default()
            .trim_start_matches("error: ");
        Failure::usage(format!("{first} (from an environment variable)"))
            .hint(format!("check these variables: {}", given.join(", ")))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::LogFormat;
    use crate::settings::file::parse;

    fn layered(file: &str, pairs: &[(&str, &str)]) -> Result<Settings, Failure> {
        let mut settings = parse(file)?;
        let variables = variables(|name| {
            let found = pairs.iter().find(|(n, _)| *n == name);
            found.map(|(_, value)| value.into())
        })?;
        settings.override_with(&variables, "environment")?;
        Ok(settings)
    }

    fn from(pairs: &[(&str, &str)]) -> Result<Settings, Failure> {
        layered("", pairs)
    }

    #[test]
    fn flags_override_variables_and_variables_override_the_file() {
        let variables = [
            ("EVERMIND_BACKUP_KEEP", "2"),
            ("EVERMIND_LISTEN", "b:1"),
            ("EVERMIND_LOG", "debug"),
        ];
        let file = "backup-keep = 3\nlisten = 'c:1'\npeer-listen = 'c:2'\nlog-format = 'json'";
        let mut all = layered(file, &variables).unwrap();
        let flags = Settings::augment_args(clap::Command::new("evermind")).get_matches_from([
            "evermind",
            "--backup-keep",
            "1",
        ]);
        all.override_with(&flags, "command line").unwrap();
        assert_eq!(all.backup_keep, Some(1));
        assert_eq!(all.listen.as_deref(), Some("b:1"));
        assert_eq!(all.peer_listen.as_deref(), Some("c:2"));
        assert_eq!(all.log_format, Some(LogFormat::Json));
        assert_eq!(all.log_level.as_deref(), Some("debug"));
    }

    #[test]
    fn a_secret_overrides_the_secret_file_of_a_lower_layer() {
        let variables = [("EVERMIND_CLUSTER_SECRET", "sixteen bytes ok")];
        let all = layered("cluster-secret-file = '/etc/secret'", &variables).unwrap();
        assert_eq!(all.cluster_secret.as_deref(), Some("sixteen bytes ok"));
        assert_eq!(all.cluster_secret_file, None);
    }

    #[test]
    fn a_layer_with_both_forms_of_a_secret_is_rejected() {
        let variables = [
            ("EVERMIND_CLUSTER_SECRET", "a"),
            ("EVERMIND_CLUSTER_SECRET_FILE", "b"),
        ];
        for error in [
            parse("cluster-secret = 'a'\ncluster-secret-file = 'b'").unwrap_err(),
            from(&variables).unwrap_err(),
        ] {
            let expected = "both cluster-secret and cluster-secret-file";
            assert!(error.message.contains(expected), "{}", error.message);
        }
    }

    #[test]
    fn every_layer_accepts_the_same_rate_limits() {
        let variables = from(&[("EVERMIND_RATE_LIMIT", "100/s")]).unwrap();
        let file = parse("rate-limit = '100/s'").unwrap();
        assert!(variables.rate_limit.is_some());
        assert_eq!(variables.rate_limit, file.rate_limit);
        for error in [
            from(&[("EVERMIND_RATE_LIMIT", "100")]).unwrap_err(),
            parse("rate-limit = '100'").unwrap_err(),
        ] {
            assert!(
                error.message.contains("for example 100/s"),
                "{}",
                error.message
            );
        }
    }

    #[test]
    fn every_layer_accepts_a_list_of_origins() {
        let variables =
            from(&[("EVERMIND_CORS_ORIGIN", "https://a.example,http://b:3000")]).unwrap();
        let file = parse("cors-origin = ['https://a.example', 'http://b:3000']").unwrap();
        assert_eq!(variables.cors_origin.as_ref().unwrap().len(), 2);
        assert_eq!(variables.cors_origin, file.cors_origin);
        for error in [
            from(&[("EVERMIND_CORS_ORIGIN", "https://a.example/")]).unwrap_err(),
            parse("cors-origin = ['https://a.example/']").unwrap_err(),
        ] {
            assert!(
                error.message.contains("as in https://"),
                "{}",
                error.message
            );
        }
    }

    #[test]
    fn every_layer_accepts_lists_of_seeds_names_and_hashes() {
        let variables = from(&[
            ("EVERMIND_SEEDS", "a.example, [::1]:80"),
            ("EVERMIND_TLS_NAMES", "*.b.example,10.0.0.1"),
            ("EVERMIND_ADMIN_TOKEN_HASH", "alice sha256:1,sha256:2"),
        ]);
        let file = "seeds = ['a.example:7610', '[::1]:80']\n\
            tls-names = ['*.b.example', '10.0.0.1']\n\
            admin-token-hash = ['alice sha256:1', 'sha256:2']";
        assert_eq!(variables.unwrap(), parse(file).unwrap());
    }

    #[test]
    fn every_list_may_have_spaces_and_a_trailing_comma() {
        let lists = [
            ("EVERMIND_SEEDS", "a,b"),
            ("EVERMIND_TLS_NAMES", "a,b"),
            ("EVERMIND_ADMIN_TOKEN_HASH", "ann sha256:1,sha256:2"),
            ("EVERMIND_MONITOR_JOBS", "default:c/,t:d/"),
            ("EVERMIND_CORS_ORIGIN", "https://a,https://b"),
        ];
        for (name, list) in lists {
            let typed = format!("{},\n", list.replace(',', " , "));
            assert_eq!(
                from(&[(name, &typed)]).unwrap(),
                from(&[(name, list)]).unwrap()
            );
        }
        let typed = parse("monitor-jobs = ['default : c/']\ncors-origin = [' https://a']");
        let clean = parse("monitor-jobs = ['default:c/']\ncors-origin = ['https://a']");
        assert_eq!(typed.unwrap(), clean.unwrap());
    }

    #[test]
    fn an_invalid_variable_is_reported_by_name() {
        let error = from(&[("EVERMIND_BACKUP_KEEP", "one")]).unwrap_err();
        assert!(error.message.contains("--backup-keep"), "{}", error.message);
        assert!(error.hint.unwrap().contains("EVERMIND_BACKUP_KEEP"));
    }

    #[test]
    fn an_empty_variable_is_unset() {
        assert_eq!(
            from(&[("EVERMIND_BACKUP_KEEP", "")]).unwrap(),
            Settings::default()
        );
        let levels = from(&[("EVERMIND_LOG_LEVEL", ""), ("EVERMIND_LOG", "debug")]);
        assert_eq!(levels.unwrap().log_level.as_deref(), Some("debug"));
    }

    #[test]
    fn a_variable_may_start_with_a_dash() {
        let settings = from(&[("EVERMIND_CLUSTER_SECRET", "-starts-with-a-dash")]).unwrap();
        assert_eq!(
            settings.cluster_secret.as_deref(),
            Some("-starts-with-a-dash")
        );
    }
}
