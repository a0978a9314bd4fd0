//! Changes to the configs of an entity.

use std::collections::BTreeMap;

use ottla_client_core::admin::{AlterConfigOp, AlterConfigOpType};

use super::values::Configs;

/// Configs to change. The values may be secrets, so this type does not implement `Debug`.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Changes {
    pub set: BTreeMap<String, String>,
    pub deleted: Vec<String>,
    pub appended: BTreeMap<String, String>,
    pub subtracted: BTreeMap<String, String>,
}

impl Changes {
    pub fn names(&self) -> impl Iterator<Item = &String> {
        self.set
            .keys()
            .chain(&self.deleted)
            .chain(self.appended.keys())
            .chain(self.subtracted.keys())
    }

    pub fn to_ops(&self) -> Vec<AlterConfigOp> {
        let mut ops = Vec::from_iter(self.deleted.iter().map(|name| set_or_delete(name, None)));
        for (configs, type_) in [
            (&self.set, AlterConfigOpType::Set),
            (&self.appended, AlterConfigOpType::Append),
            (&self.subtracted, AlterConfigOpType::Subtract),
        ] {
            ops.extend(configs.iter().map(|(name, value)| AlterConfigOp {
                name: name.clone(),
                type_,
                value: Some(value.clone()),
            }));
        }
        ops
    }
}

/// Returns the operation that sets a config, or without a value resets it to its default.
pub fn set_or_delete(name: &str, value: Option<&str>) -> AlterConfigOp {
    AlterConfigOp {
        name: name.to_owned(),
        type_: if value.is_some() {
            AlterConfigOpType::Set
        } else {
            AlterConfigOpType::Delete
        },
        value: value.map(str::to_owned),
    }
}

/// Applies an operation to a resource's values. A deletion leaves the config without a value.
pub(crate) fn apply(configs: &mut Configs, op: &AlterConfigOp) {
    let old = configs.remove(&op.name).unwrap_or_default();
    let given = op.value.as_deref().unwrap_or_default();

    let new = match op.type_ {
        AlterConfigOpType::Delete => return,
        AlterConfigOpType::Set => given.to_owned(),
        AlterConfigOpType::Append => format!("{old},{given}"),
        AlterConfigOpType::Subtract => {
            let is_kept = |item: &&str| given.split(',').all(|other| other.trim() != item.trim());
            Vec::from_iter(old.split(',').filter(is_kept)).join(",")
        }
    };
    configs.insert(op.name.clone(), new);
}
