//! A program written against release c0067251, using what that release added to the library: the
//! progress of a failed `put`, permanent errors, and the error for a node of another cluster.
//! Never edit this file to make it compile: that it does is what it tests.

use ottla::client::conn::Disconnect;
use ottla::connect::{
    ConnectError, Data, Origin, PutProgress, Record, Rejection, Result, SinkRecord, SinkTask, TopicPartition, async_trait,
};

/// Rejects negative numbers, and fails for good at a zero.
#[derive(Default)]
struct Numbers {
    progress: PutProgress,
}

#[async_trait]
impl SinkTask for Numbers {
    async fn put(&mut self, records: &[SinkRecord]) -> Result<Vec<Rejection>> {
        self.progress = PutProgress::default();
        for (index, given) in records.iter().enumerate() {
            match given.record.value.value.as_i64() {
                Some(0) => return Err(ConnectError::failed("the account is closed").permanent()),
                Some(1..) => {}
                _ => self.progress.rejections.push(Rejection { index, error: ConnectError::data("negative") }),
            }
            self.progress.done.push(true);
        }
        Ok(std::mem::take(&mut self.progress.rejections))
    }

    fn take_progress(&mut self) -> Option<PutProgress> {
        Some(self.progress.clone())
    }
}

struct Discard;

#[async_trait]
impl SinkTask for Discard {
    async fn put(&mut self, _records: &[SinkRecord]) -> Result<Vec<Rejection>> {
        Ok(Vec::new())
    }
}

/// Runs a sink task that fails halfway through its records.
pub async fn sink_progress() {
    let records = [(0, 5_i64), (1, -1), (2, 0), (3, 7)].map(|(offset, number)| SinkRecord {
        record: Record::new("numbers", Data::default(), Data::schemaless(number)),
        origin: Origin::new(TopicPartition::new("numbers", 0), offset),
    });
    let mut task: Box<dyn SinkTask> = Box::new(Numbers::default());

    let error = task.put(&records).await.expect_err("the third record fails");
    assert!(error.is_permanent());
    assert!(!ConnectError::failed("the server is down").is_permanent());

    let rejection = Rejection { index: 1, error: ConnectError::data("negative") };
    assert_eq!(task.take_progress(), Some(PutProgress::new(vec![true, true], vec![rejection])));
    assert_eq!(Discard.take_progress(), None);
}

/// Builds and matches the error for a node of another cluster.
pub fn wrong_cluster() {
    let cause = Disconnect::WrongCluster { expected: Box::from("production"), found: Box::from("staging") };
    let message = cause.to_string();
    let names = |id: &str| message.contains(id);
    assert!(matches!(&cause, Disconnect::WrongCluster { expected, found } if names(expected) && names(found)), "{message}");
}
