//! Records in the ledger the data that the MongoDB sources miss or alter.

use mongodb::bson::Document;
use ottla_connect_api::{Context, Discrepancy};
use ottla_wire::common::escape;

use crate::scope::{Namespace, Scope};

#[derive(Clone)]
pub(crate) struct LossRecorder(pub(crate) Context);

impl LossRecorder {
    /// Records a discrepancy at an event's time. Snapshot documents have no event.
    pub(crate) fn record(&self, discrepancy: &Discrepancy, event: Option<&Document>) {
        match event.and_then(|event| event.get_timestamp("clusterTime").ok()) {
            Some(time) => self.0.record(
                discrepancy,
                &format_args!("Timestamp({}, {})", time.time, time.increment),
            ),
            None => self.0.record(discrepancy, &"snapshot"),
        }
    }

    pub(crate) fn read_again(&self, namespace: &Namespace) -> String {
        format!(
            "run ottla connect snapshot {} {}",
            escape::shell_word(&self.0.connector),
            escape::shell_word(&namespace.to_string())
        )
    }

    pub(crate) fn removed(&self, namespace: &Namespace, event: &Document) {
        let problem = "it was dropped or renamed, which deletes its documents without records, so \
                       a copy keeps them";
        let suggested_fix = format!(
            "empty its copy, and if the collection exists again, {}",
            self.read_again(namespace)
        );
        self.record(
            &Discrepancy::new("dropped-collection", namespace, problem, suggested_fix),
            Some(event),
        );
    }

    pub(crate) fn replaced(&self, namespace: &Namespace, event: &Document) {
        let problem = "another collection was renamed to it, as $out does, so its documents have \
                       changed without records";
        let suggested_fix = format!("empty its copy, and {}", self.read_again(namespace));
        self.record(
            &Discrepancy::new("replaced-collection", namespace, problem, suggested_fix),
            Some(event),
        );
    }

    pub(crate) fn record_failed_lookup(&self, table: &str, event: &Document, suggested_fix: &str) {
        let problem = "a document was gone before an update's lookup, so its state after the \
                       update is missing";
        let suggested_fix = format!("publish deletes too; or to get every state, {suggested_fix}");
        self.record(
            &Discrepancy::new("missing-document", table, problem, suggested_fix),
            Some(event),
        );
    }

    pub(crate) fn ambiguous(&self, table: &str, event: Option<&Document>, suggested_fix: &str) {
        let problem = "a subdocument has only keys such as $date or $oid, so a reader of the JSON \
                       takes it for a value of that type";
        self.record(
            &Discrepancy::new("ambiguous-json", table, problem, suggested_fix),
            event,
        );
    }

    pub(crate) fn record_oplog_gap(&self, scope: &Scope) {
        let problem = "MongoDB no longer had the changes after the stored offset, so a copy keeps \
                       the documents that were deleted then";
        let suggested_fix = "fill an empty copy from a new snapshot, and keep the oplog longer \
                             with replSetResizeOplog";
        self.0.note(&Discrepancy::new(
            "lost-history",
            scope,
            problem,
            suggested_fix,
        ));
    }

    pub(crate) fn time_series(&self, namespace: &Namespace) {
        let problem =
            "it is a time series, which has no change events, so none of its documents arrive";
        self.0.note(&Discrepancy::new(
            "time-series",
            namespace,
            problem,
            "write them to an ordinary collection too, or leave this one out",
        ));
    }
}
