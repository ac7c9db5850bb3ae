//! A secret that is given in place of a path is never printed. The options come from the help, which
//! clap generates, so a new option is covered.

use std::collections::BTreeMap;
use std::fs;
use std::time::Duration;

use crate::harness::TestCluster;
use crate::harness::command::{Ended, run};
use crate::harness::process::evermind;

/// The names of the values that are paths. A unit test checks that no path has another name.
const PATHS: [&str; 5] = ["FILE", "FILE.svg", "BACKUP", "DIR", "DIRECTORY"];
/// A secret as Evermind generates it, and one that only its owner can tell from a path.
const GENERATED: &str = "evk_7391046285739104628573910462";
const CHOSEN: &str = "Correct+Horse/7391046285739104628573.910462";
const PEM: &str = "-----BEGIN PRIVATE KEY-----\n7391046285739104628573\n-----END PRIVATE KEY-----";
const DIGITS: &str = "7391046285739104628573";

/// The other arguments that a command needs, by its name or by its name and the option.
const NEEDS: [(&str, &str); 17] = [
    ("audit --key-file", "--cert-file ca.crt"),
    ("backup restore", "--preview --from backup --data-dir new"),
    ("cluster recover", "--accept-data-loss --data-dir new"),
    ("cluster recover --compare", "new"),
    ("context add", "other --url http://127.0.0.1:1"),
    ("context set", "default"),
    ("doctor --tls-ca", "--tls-cert ca.crt"),
    ("init", "a.example"),
    (
        "keys create",
        "--issuer https://127.0.0.1:1 --audience a --subject s",
    ),
    ("lock acquire", "k"),
    ("lock extend", "--by 1s"),
    ("lock run", "-- true"),
    ("serve", "--check --config node.toml --data-dir new"),
    (
        "serve --tls-cert",
        "--check --config node.toml --tls-key ca.crt --tls-ca ca.crt",
    ),
    (
        "serve --tls-key",
        "--check --config node.toml --tls-cert ca.crt --tls-ca ca.crt",
    ),
    (
        "serve --tls-ca",
        "--check --config node.toml --tls-cert ca.crt --tls-key ca.crt",
    ),
    (
        "tls check",
        "--tls-cert ca.crt --tls-key ca.crt --tls-ca ca.crt",
    ),
];

/// The files that a command creates, under any name that does not have the form of a secret.
const CREATED: [&str; 2] = ["bench --plot", "init --out"];

struct PathOption {
    command: String,
    /// Empty for a positional argument.
    flag: String,
    variable: Option<String>,
    is_directory: bool,
}

fn help(command: &str, variables: &[(&str, &str)]) -> String {
    let mut help = evermind();
    help.args(command.split_whitespace()).arg("--help");
    help.envs(variables.iter().copied());
    run(help, Duration::from_mins(1)).stdout
}

/// Adds the paths of `command` and its subcommands. A shared option counts once, by its help.
fn collect(command: &str, found: &mut BTreeMap<String, PathOption>) {
    let text = help(command, &[]);
    let usage = text.lines().find(|line| line.starts_with("Usage:"));
    let has_subcommands =
        usage.is_some_and(|usage| usage.contains("COMMAND") && !usage.contains("--"));
    let lines: Vec<&str> = text.lines().collect();
    let is_entry = |line: &&str| {
        let word = line.trim_start();
        (1..=6).contains(&(line.len() - word.len())) && word.starts_with(['-', '<', '['])
    };
    let mut subcommands = Vec::new();
    for (at, line) in lines.iter().enumerate() {
        let words: Vec<&str> = line.split_whitespace().take(2).collect();
        if !is_entry(line) {
            let is_row = line
                .strip_prefix("  ")
                .is_some_and(|row| row.starts_with(char::is_lowercase));
            if has_subcommands && is_row && !["evermind", "help"].contains(&words[0]) {
                subcommands.push(format!("{command} {}", words[0]));
            }
            continue;
        }
        let (flag, value) = match words[..] {
            [flag, value] if flag.starts_with("--") => (flag, value),
            _ => ("", words[0]),
        };
        let value = value
            .trim_end_matches("...")
            .trim_matches(['<', '>', '[', ']']);
        if !PATHS.contains(&value) {
            continue;
        }
        let below = lines[at + 1..].iter().copied();
        let below =
            below.take_while(|line| !is_entry(line) && !line.starts_with(char::is_alphabetic));
        let entry = below.fold((*line).to_owned(), |entry, line| entry + " " + line);
        let words = || entry.split_whitespace();
        let named = words().skip_while(|word| *word != "[env:").nth(1);
        let named = named.map(|name| name.trim_end_matches(['=', ']']).to_owned());
        let derived = || format!("EVERMIND{}", flag[1..].replace('-', "_").to_uppercase());
        let command = command.trim().to_owned();
        let key = match flag {
            "" => command.clone(),
            _ => words().collect(),
        };
        found.entry(key).or_insert(PathOption {
            variable: named.or((command == "serve").then(derived)),
            is_directory: value.starts_with("DIR"),
            flag: flag.to_owned(),
            command,
        });
    }
    subcommands.sort();
    for subcommand in subcommands {
        collect(&subcommand, found);
    }
}

impl PathOption {
    fn name(&self) -> String {
        format!("{} {}", self.command, self.flag)
    }

    /// Runs the command with `secret` on its command line, or in `variable`.
    fn run(&self, cluster: &TestCluster, secret: &str, variable: Option<&str>) -> Ended {
        let needs = |name: &str| NEEDS.iter().find(|needs| needs.0 == name);
        let others = needs(&self.name()).or(needs(&self.command));
        let mut others: Vec<_> = others.map_or("", |it| it.1).split_whitespace().collect();
        if let Some(at) = others.iter().position(|word| *word == self.flag) {
            others.drain(at..at + 2);
        }
        let mut command = cluster.operator(&Vec::from_iter(self.command.split(' ')));
        match (variable, self.flag.as_str()) {
            (Some(variable), _) => command.env(variable, secret),
            (None, "") => command.arg(secret),
            (None, flag) => command.args([flag, secret]),
        };
        command.args(others).current_dir(cluster.dir());
        run(command, Duration::from_mins(1))
    }
}

#[test]
fn slow_no_option_or_variable_prints_a_secret_that_is_given_as_its_path() {
    let cluster = TestCluster::start_named();
    let dir = cluster.dir();
    fs::write(dir.join("ca.crt"), cluster.succeeds("context ca").stdout).unwrap();
    cluster.succeeds(&format!("backup save {}", dir.join("backup").display()));
    let mut options = BTreeMap::new();
    collect("", &mut options);
    assert!(options.len() > 40, "{:?}", options.keys());

    let mut faults = Vec::new();
    for option in options.values() {
        let name = option.name();
        let is_read = !option.is_directory && !CREATED.contains(&name.as_str());
        let variable = option.variable.as_deref();
        for variable in [None].into_iter().chain(variable.map(Some)) {
            for secret in [GENERATED, PEM]
                .into_iter()
                .chain(is_read.then_some(CHOSEN))
            {
                let Ended { stdout, stderr, .. } = option.run(&cluster, secret, variable);
                let output = stdout + &stderr;
                // Otherwise the command has failed before it came to the path: see `NEEDS`.
                let signs = ["[redacted]", "like a secret", "the file of --grant"];
                if output.contains(DIGITS) || !signs.iter().any(|sign| output.contains(sign)) {
                    faults.push(format!("{name}, {variable:?}, {secret:.4}: {output}"));
                }
            }
        }
        if let Some(variable) = variable
            && help(&option.command, &[(variable, CHOSEN)]).contains(DIGITS)
        {
            faults.push(format!("the help of {name} has the value of {variable}"));
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

#[cfg(target_os = "linux")]
#[test]
fn the_address_of_a_login_is_in_a_private_file_and_in_no_argument() {
    use std::os::unix::fs::PermissionsExt as _;

    let cluster = TestCluster::start_alone();
    let dir = cluster.dir();
    let script = "#!/bin/sh\necho \"$@\" > \"${0%/*}/arguments\"\n";
    fs::write(dir.join("xdg-open"), script).unwrap();
    fs::set_permissions(dir.join("xdg-open"), fs::Permissions::from_mode(0o700)).unwrap();
    let mut console = cluster.operator(&["console"]);
    console.env("PATH", dir).env("XDG_RUNTIME_DIR", dir);
    let url = run(console, Duration::from_mins(1)).stdout;
    assert!(url.contains("#ticket="), "{url}");
    let arguments = || fs::read_to_string(dir.join("arguments")).unwrap_or_default();
    crate::harness::until::until("the opener has run", Duration::from_mins(1), || {
        arguments().ends_with(char::is_whitespace).then_some(())
    });
    let page = arguments().trim().to_owned();
    assert_eq!(
        fs::metadata(&page).unwrap().permissions().mode() & 0o777,
        0o600
    );
    let redirect = format!("content=\"0;url={}\"", url.trim());
    assert!(fs::read_to_string(&page).unwrap().contains(&redirect));
}
