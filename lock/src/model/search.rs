//! The text search that all listings share.

use std::borrow::Cow;

use crate::description::Description;
use crate::ids::KeyId;
use crate::limits::KEY_BYTES_MAX;

/// Maximum length of a search, in bytes. Every lock key fits.
pub const SEARCH_BYTES_MAX: usize = KEY_BYTES_MAX;
/// Maximum number of words of a search. Each word costs one pass over the searched texts.
pub const SEARCH_WORDS_MAX: usize = 16;

/// Words that must all occur in an item, ignoring case. The default matches every item.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Search {
    words: Vec<String>,
}

impl Search {
    /// Splits `text` at white space. Returns `None` if it exceeds [`SEARCH_BYTES_MAX`] or
    /// [`SEARCH_WORDS_MAX`].
    pub fn new(text: &str) -> Option<Self> {
        let words = text.split_whitespace();
        let fits = text.len() <= SEARCH_BYTES_MAX && words.clone().count() <= SEARCH_WORDS_MAX;
        fits.then(|| Self {
            words: words.map(str::to_lowercase).collect(),
        })
    }

    /// Returns `true` if the search has no words.
    pub fn is_empty(&self) -> bool {
        self.words.is_empty()
    }

    /// Returns `true` if each word is part of some text. Reads no more texts than it needs.
    pub fn matches<T: AsRef<str>>(&self, texts: impl IntoIterator<Item = T>) -> bool {
        self.matches_with_key(None, texts)
    }

    /// Works like [`Self::matches`], but a word also matches if it is the whole public id of
    /// `api_key`. So `key_7` finds the requests of that API key, and not those of `key_70`.
    pub fn matches_with_key<T: AsRef<str>>(
        &self,
        api_key: Option<KeyId>,
        texts: impl IntoIterator<Item = T>,
    ) -> bool {
        let id_in = |word: &str| word.strip_prefix("key_")?.parse().ok().map(KeyId);
        let words = self.words.iter().map(String::as_str);
        let mut missing: Vec<_> = words
            .filter(|word| api_key.is_none() || id_in(word) != api_key)
            .collect();
        let mut texts = texts.into_iter();
        while !missing.is_empty()
            && let Some(text) = texts.next()
        {
            let text = text.as_ref().to_lowercase();
            missing.retain(|word| !text.contains(word));
        }
        missing.is_empty()
    }
}

impl Description {
    /// Returns the texts for [`Search::matches`]: the owner, and the values of the metadata.
    pub fn searched_texts(&self) -> impl Iterator<Item = Cow<'_, str>> {
        let owner = self.owner.iter().map(|owner| owner.as_str().into());
        let metadata = self.metadata.iter();
        owner.chain(metadata.map(|json| json_values(json.as_str()).into()))
    }
}

/// Returns the scalar values of a JSON text, separated by white space. Member names are left out,
/// because all requests of a program share them: a search for "run" would match every `runId`.
fn json_values(json: &str) -> String {
    let mut values = String::with_capacity(json.len());
    let (mut is_in_string, mut string_start) = (false, 0);
    let mut characters = json.chars();
    while let Some(character) = characters.next() {
        match (character, is_in_string) {
            ('"', false) => (is_in_string, string_start) = (true, values.len()),
            ('"', true) => is_in_string = false,
            // The server escapes only these characters, and control characters.
            ('\\', true) => {
                let escaped = characters.next().filter(|next| matches!(next, '"' | '\\'));
                values.push(escaped.unwrap_or(' '));
            }
            (':', false) => values.truncate(string_start),
            ('{' | '}' | '[' | ']' | ',', false) => values.push(' '),
            _ => values.push(character),
        }
    }
    values
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_word_must_occur_in_some_text() {
        let matches = |text| Search::new(text).unwrap().matches(["deploy/EU", "Änne"]);
        for text in ["", " ", "eu", " äNN  Deploy/ "] {
            assert!(matches(text), "{text}");
        }
        for text in ["us", "eu bob", "euänne"] {
            assert!(!matches(text), "{text}");
        }
    }

    #[test]
    fn the_id_of_an_api_key_matches_exactly() {
        let search = Search::new("key_7 job").unwrap();
        let matches = |id| search.matches_with_key(Some(KeyId(id)), ["job"]);
        assert!(matches(7) && !matches(70));
    }

    #[test]
    fn a_search_is_bounded() {
        assert!(Search::new(&"a".repeat(SEARCH_BYTES_MAX)).is_some());
        assert!(Search::new(&"a".repeat(SEARCH_BYTES_MAX + 1)).is_none());
        assert!(Search::new(&"a ".repeat(SEARCH_WORDS_MAX)).is_some());
        assert!(Search::new(&"a ".repeat(SEARCH_WORDS_MAX + 1)).is_none());
    }

    #[test]
    fn only_the_values_of_metadata_are_searched() {
        let values = json_values(r#"{"é":"c:\\x","run":{"ids":[7,"\"a,b\""]},"log":"x\ny"}"#);
        let values: Vec<_> = values.split_whitespace().collect();
        assert_eq!(values, [r"c:\x", "7", "\"a,b\"", "x", "y"]);
    }
}
