//! Numbers with their nouns.

/// Returns `1 lock` or `2 locks`. The plural of `noun` must end in a plain `s`.
pub(crate) fn count(number: impl std::fmt::Display, noun: &str) -> String {
    let number = number.to_string();
    let ending = if number == "1" { "" } else { "s" };
    format!("{number} {noun}{ending}")
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_one_is_singular() {
        let counts = [0, 1, 11].map(|number| super::count(number, "lock"));
        assert_eq!(counts, ["0 locks", "1 lock", "11 locks"]);
    }
}
