//! Finds the known word that is most similar to a misspelt word, to suggest it to the user.

/// The word in `known` that is most similar to `word`, ignoring case. `None` if no word is similar
/// enough.
pub fn nearest<'k>(word: &str, known: impl IntoIterator<Item = &'k str>) -> Option<&'k str> {
    let limit = 1 + word.len() / 5;
    let length = word.chars().count();
    // The distance is at least the difference in length. This check avoids comparing long words.
    let similar =
        known.into_iter().filter(|candidate| candidate.chars().count().abs_diff(length) <= limit);
    let near = similar
        .map(|known| (distance(word, known), known))
        .filter(|(edits, _)| *edits <= limit)
        .min();
    near.map(|(_, known)| known)
}

/// Levenshtein distance between `a` and `b`, ignoring case.
fn distance(a: &str, b: &str) -> usize {
    strsim::levenshtein(&a.to_ascii_lowercase(), &b.to_ascii_lowercase())
}

#[cfg(test)]
mod tests {
    use super::{distance, nearest};

    #[test]
    fn counts_edits() {
        assert_eq!(distance("kitten", "sitting"), 3);
        assert_eq!(distance("", "abc"), 3);
        assert_eq!(distance("brokerIp1", "brokerIP1"), 0);
    }

    #[test]
    fn takes_the_nearest_that_is_near_enough() {
        let known = ["brokerIP1", "brokerIP2", "listenPort"];
        assert_eq!(nearest("brokerip2", known), Some("brokerIP2"));
        assert_eq!(nearest("storeCheckpoint", known), None);
    }
}
