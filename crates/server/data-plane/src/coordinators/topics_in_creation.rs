//! Tracks the topics whose auto-creation request to the controller is in flight. Source:
//! `inflightTopics` of `DefaultAutoTopicCreationManager`.

use std::collections::HashMap;

use parking_lot::Mutex;
use tokio::sync::watch;

/// A channel that closes when a request to the controller has ended.
type Completion = watch::Receiver<()>;

#[derive(Debug, Default)]
pub struct TopicsInCreation(Mutex<HashMap<String, Completion>>);

impl TopicsInCreation {
    /// Removes the in-flight topics from `names` and registers the rest under `end`; the caller
    /// must create those. Returns the completion channels for all the original names.
    pub(super) fn begin(&self, names: &mut Vec<&str>, end: &Completion) -> Vec<Completion> {
        let (mut topics, mut ends) = (self.0.lock(), Vec::new());
        names.retain(|&name| {
            let under_way = topics.entry(name.to_owned()).or_insert_with(|| end.clone());
            ends.push(under_way.clone());
            under_way.same_channel(end)
        });
        ends
    }

    pub(super) fn end(&self, names: &[String]) {
        let mut topics = self.0.lock();
        names.iter().for_each(|name| drop(topics.remove(name)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_create_request_per_topic_is_in_flight() {
        let topics = TopicsInCreation::default();
        let to_ask_for = |mut names: Vec<&'static str>| {
            assert_eq!(
                names.len(),
                topics.begin(&mut names, &watch::channel(()).1).len()
            );
            names
        };
        assert_eq!(to_ask_for(vec!["a"]), ["a"]);
        assert_eq!(to_ask_for(vec!["a", "b"]), ["b"]);
        topics.end(&["a".to_owned()]);
        assert_eq!(to_ask_for(vec!["a", "b"]), ["a"]);
    }
}
