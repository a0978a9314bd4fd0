//! A Secret of Kubernetes, as it was read and then changed.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

pub(super) struct Secret {
    pub(super) name: String,
    /// The whole object, so that a write keeps what others have added.
    pub(super) object: Value,
    pub(super) is_changed: bool,
}

impl Secret {
    /// `stored` is null for a secret that does not exist.
    pub(super) fn new(name: &str, stored: Value) -> Secret {
        // Helm's and Argo CD's labels are left out, because those delete what they take for theirs.
        let labels = json!({"app.kubernetes.io/managed-by": "ottla"});
        let object = if stored.is_object() {
            stored
        } else {
            json!({
                "apiVersion": "v1",
                "kind": "Secret",
                "metadata": {"name": name, "labels": labels},
            })
        };
        Secret {
            name: name.to_owned(),
            object,
            is_changed: false,
        }
    }

    pub(super) fn exists(&self) -> bool {
        self.object["metadata"]["resourceVersion"].is_string()
    }

    pub(super) fn get(&self, key: &str) -> Option<String> {
        let bytes = STANDARD.decode(self.object["data"][key].as_str()?).ok()?;
        Some(String::from_utf8_lossy(&bytes).into_owned())
    }

    pub(super) fn set(&mut self, key: &str, text: &str) {
        if self.get(key).as_deref() == Some(text) {
            return;
        }
        if !self.object["data"].is_object() {
            self.object["data"] = json!({});
        }
        self.object["data"][key] = Value::String(STANDARD.encode(text));
        self.is_changed = true;
    }

    /// Returns the value of `key`, which is generated only if it is missing.
    pub(super) fn get_or_generate(
        &mut self,
        key: &str,
        generate: impl FnOnce() -> anyhow::Result<String>,
    ) -> anyhow::Result<String> {
        if let Some(text) = self.get(key) {
            return Ok(text);
        }
        let text = generate()?;
        self.set(key, &text);
        Ok(text)
    }
}
