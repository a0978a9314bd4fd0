//! `BinaryDataConverter`, which passes bytes through and delegates other data, such as heartbeats.
//!
//! Source: `BinaryDataConverter`.

use ottla_connect_api::{
    Bytes, Config, ConfigDef, ConfigKey, ConfigType, ConnectError, Converter, Data, Discrepancy,
    Factory, Plugin, PluginSpec, RecordHeader, Result, Schema, Type, Value, async_trait,
};

const DELEGATE: &str = "delegate.converter.type";
const DELEGATE_PREFIX: &str = "delegate.converter.type.";

pub(super) fn config_def() -> ConfigDef {
    let doc = "The converter of all that is not bytes. Its own keys follow this one after a dot.";
    ConfigDef::new(&[ConfigKey::new(DELEGATE, ConfigType::String, doc)])
        .with_prefix(DELEGATE_PREFIX)
}

pub(super) struct BinaryDataConverter {
    delegate: Option<Box<dyn Converter>>,
}

impl BinaryDataConverter {
    pub(super) fn new(config: &Config, is_key: bool) -> Result<BinaryDataConverter> {
        let delegate = config
            .optional(DELEGATE)
            .map(|class| delegate(class, config, is_key))
            .transpose()?;
        Ok(BinaryDataConverter { delegate })
    }
}

/// Creates the converter named `class`, configured with the delegate's settings.
fn delegate(class: &str, config: &Config, is_key: bool) -> Result<Box<dyn Converter>> {
    let plugins = ottla_connect_converters::plugins();
    let converters = || {
        plugins
            .iter()
            .map(Plugin::facts)
            .filter(|plugin| matches!(plugin.factory, Factory::Converter(_)))
    };
    let is_named = |plugin: &&PluginSpec| plugin.class == class || plugin.aliases.contains(&class);

    let Some(PluginSpec {
        config_def,
        factory: Factory::Converter(make),
        ..
    }) = converters().find(is_named)
    else {
        let classes = converters()
            .map(|plugin| plugin.class)
            .collect::<Vec<_>>()
            .join(", ");
        return Err(ConnectError::config(format!(
            "{DELEGATE} names no converter. The classes are: {classes}"
        )));
    };

    let definition = config_def();
    let settings = config.with_prefix(DELEGATE_PREFIX);

    // Like the worker, tolerate keys left over from a different converter class.
    if let Some(key) = settings
        .keys()
        .find(|key| !converters().any(|plugin| (plugin.config_def)().has(key)))
    {
        return Err(ConnectError::config(definition.unknown(key).message).context(DELEGATE));
    }

    definition
        .parse(&settings)
        .and_then(|config| make(&config, is_key))
        .map_err(|error| error.context(DELEGATE))
}

#[async_trait]
impl Converter for BinaryDataConverter {
    async fn encode(
        &mut self,
        topic: &str,
        data: &Data,
        headers: &mut Vec<RecordHeader>,
    ) -> Result<Option<Bytes>> {
        let is_binary = data
            .schema
            .as_ref()
            .is_none_or(|schema| schema.ty == Type::Bytes);
        match (&data.value, &mut self.delegate) {
            (Value::Bytes(bytes), _) => Ok(Some(bytes.clone())),
            (Value::Null, delegate) if is_binary || delegate.is_none() => Ok(None),
            (_, Some(delegate)) => delegate.encode(topic, data, headers).await,
            (_, None) => Err(ConnectError::config(format!(
                "BinaryDataConverter got data for {topic} that is not bytes: set its {DELEGATE}"
            ))),
        }
    }

    async fn decode(&mut self, _: &str, bytes: Option<&Bytes>, _: &[RecordHeader]) -> Result<Data> {
        Ok(Data::new(Schema::shared(Type::Bytes, true), bytes.cloned()))
    }

    fn take_warnings(&mut self) -> Vec<String> {
        self.delegate
            .as_mut()
            .map(|delegate| delegate.take_warnings())
            .unwrap_or_default()
    }

    fn take_discrepancies(&mut self) -> Vec<Discrepancy> {
        self.delegate
            .as_mut()
            .map(|delegate| delegate.take_discrepancies())
            .unwrap_or_default()
    }
}
