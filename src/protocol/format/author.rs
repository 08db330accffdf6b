//! The author of a change as the store keeps it and as answers carry it: one text.

use std::borrow::Cow;

/// Follows the name of a person. No name of a token or a person has a control character.
const SEPARATOR: char = '\n';

/// The author of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Author<'a> {
    /// The name of the token that has granted the change.
    pub token: &'a str,
    /// The person who acted through that token, from feature level 9 on.
    pub person: Option<&'a str>,
}

impl<'a> Author<'a> {
    /// Reverses [`encode`](Self::encode).
    #[must_use]
    pub fn decode(text: &'a str) -> Self {
        match text.split_once(SEPARATOR) {
            Some((person, token)) => Self { token, person: Some(person) },
            None => Self { token: text, person: None },
        }
    }

    /// Returns the text to store.
    #[must_use]
    pub fn encode(self) -> Cow<'a, str> {
        match self.person {
            Some(person) => format!("{person}{SEPARATOR}{}", self.token).into(),
            None => self.token.into(),
        }
    }

    /// Returns the name that users see.
    #[must_use]
    pub fn name(self) -> &'a str {
        self.person.unwrap_or(self.token)
    }

    /// Returns the name of the token, unless that is the author's own name.
    #[must_use]
    pub fn token_of_person(self) -> Option<&'a str> {
        self.person.map(|_| self.token)
    }

    /// Returns whether this is the name of the person or of the token.
    #[must_use]
    pub fn is_called(self, name: &str) -> bool {
        self.token == name || self.person == Some(name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_stored_as_its_name_and_a_person_before_it() {
        let token = Author { token: "web", person: None };
        let person = Author { token: "web", person: Some("ann@example.com") };
        assert_eq!([token, person].map(Author::encode), ["web", "ann@example.com\nweb"]);
        for author in [token, person] {
            assert_eq!(Author::decode(&author.encode()), author);
            assert!(author.is_called("web") && author.is_called(author.name()));
            assert!(!author.is_called("ann"));
        }
    }
}
