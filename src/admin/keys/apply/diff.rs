//! A change of a plan, as text and as JSON.

use std::collections::BTreeSet;
use std::fmt;

use evermind_client::LicenceInfo;
use serde::Serialize;
use serde_json::{Value, json};

use super::plan::{Change, expiry};

/// An object before and after a change. A side is null if the object does not exist.
#[derive(Serialize)]
pub(super) struct Diff<'a> {
    kind: &'static str,
    /// The name of the licence, or of the rule's licence.
    licence: &'a str,
    /// The id of the existing licence or API key.
    id: Option<&'a str>,
    before: Value,
    after: Value,
}

impl<'a> Diff<'a> {
    pub(super) fn of(change: &Change<'a>) -> Self {
        let of_licence = |licence, id, before, after| Self {
            kind: "licence",
            licence,
            id,
            before,
            after,
        };
        let of_rule = |licence, id, before, after| Self {
            kind: "rule",
            ..of_licence(licence, id, before, after)
        };
        let terms = |old: &LicenceInfo| json!({ "quota": old.limit, "expires": expiry(old) });
        match *change {
            Change::CreateLicence(new) => of_licence(&new.name, None, Value::Null, json!(new)),
            Change::UpdateLicence(old, new) => {
                let after = json!({ "quota": new.quota, "expires": new.expires });
                of_licence(&old.name, Some(&old.id), terms(old), after)
            }
            Change::RevokeLicence(old) => {
                of_licence(&old.name, Some(&old.id), terms(old), Value::Null)
            }
            Change::CreateRule(_, licence, new) => {
                of_rule(&licence.name, None, Value::Null, json!(new))
            }
            Change::ReplaceRule(licence, _, (id, ref old), new) => {
                of_rule(&licence.name, Some(id), json!(old), json!(new))
            }
            Change::DeleteRule(licence, (id, ref old)) => {
                of_rule(&licence.name, Some(id), json!(old), Value::Null)
            }
        }
    }
}

/// A heading with `+`, `~` or `-`, and a line for each field that differs.
impl fmt::Display for Diff<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (sign, shown) = match (&self.before, &self.after) {
            (Value::Null, after) => ('+', after),
            (before, Value::Null) => ('-', before),
            (_, after) => ('~', after),
        };
        let what = match (self.kind, shown["name"].as_str()) {
            ("licence", _) => String::new(),
            (_, Some(name)) => format!("rule {name:?} of "),
            (_, None) => "rule of ".to_owned(),
        };
        let id = self.id.map_or_default(|id| format!(" ({id})"));
        writeln!(f, "{sign} {what}licence {:?}{id}", self.licence)?;
        let sides = [&self.before, &self.after].into_iter();
        let fields = sides
            .filter_map(Value::as_object)
            .flat_map(|side| side.keys());
        for field in fields.collect::<BTreeSet<_>>() {
            match (&self.before[field], &self.after[field]) {
                (before, after) if before == after => {}
                (before, after) if sign == '~' => writeln!(f, "    {field}: {before} -> {after}")?,
                _ if field == "name" => {}
                _ => writeln!(f, "    {field}: {}", shown[field])?,
            }
        }
        Ok(())
    }
}
