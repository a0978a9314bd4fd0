//! The config keys of the Avro, Protobuf and JSON Schema converters.

use ottla_connect_api::{Config, ConfigDef, ConfigKey, ConfigType};
use ottla_data::registry::Options;
use ottla_serdes_core::{RULES_DISABLED, URL, USER_INFO, strategy_of_class};

const fn string_key(name: &'static str, doc: &'static str) -> ConfigKey {
    ConfigKey::new(name, ConfigType::String, doc)
}

const fn bool_key(name: &'static str, default: &'static str, doc: &'static str) -> ConfigKey {
    ConfigKey::new(name, ConfigType::Boolean, doc).default(default)
}

const fn default_only_key(name: &'static str, default: &'static str) -> ConfigKey {
    bool_key(name, default, "Only the default is supported.").fixed("only the default is supported")
}

const fn number_key(name: &'static str, doc: &'static str) -> ConfigKey {
    ConfigKey::new(name, ConfigType::Int, doc).at_least(0)
}

const fn subject_strategy_key(name: &'static str) -> ConfigKey {
    ConfigKey::new(name, ConfigType::Class, "How the subject is named.")
        .default("TopicNameStrategy")
        .check(|class| {
            strategy_of_class(class).map(drop).ok_or_else(|| {
                "use TopicNameStrategy, RecordNameStrategy or TopicRecordNameStrategy".to_owned()
            })
        })
}

const fn id_serializer_key(name: &'static str) -> ConfigKey {
    ConfigKey::new(
        name,
        ConfigType::Class,
        "Whether the schema is named in front of the data or in a header.",
    )
    .default("PrefixSchemaIdSerializer")
    .check(|class| {
        match class.trim_start_matches("io.confluent.kafka.serializers.schema.id.") {
            "PrefixSchemaIdSerializer" | "HeaderSchemaIdSerializer" => Ok(()),
            _ => Err("use PrefixSchemaIdSerializer or HeaderSchemaIdSerializer".to_owned()),
        }
    })
}

const SCRUB_NAMES_KEY: ConfigKey = bool_key(
    "scrub.invalid.names",
    "false",
    "Whether characters that the format forbids in a name are replaced.",
);

fn common_config_def() -> ConfigDef {
    ConfigDef::new(&[
        string_key(URL, "The URLs of the registry.").required(),
        string_key("basic.auth.credentials.source", "USER_INFO or URL."),
        ConfigKey::new(
            USER_INFO,
            ConfigType::Password,
            "USER:PASSWORD for the registry.",
        ),
        ConfigKey::new(
            "schema.registry.basic.auth.user.info",
            ConfigType::Password,
            "The older name of basic.auth.user.info.",
        ),
        string_key(
            "bearer.auth.credentials.source",
            "STATIC_TOKEN or OAUTHBEARER.",
        ),
        string_key(
            "bearer.auth.issuer.endpoint.url",
            "The issuer's token URL, for OAUTHBEARER.",
        ),
        string_key("bearer.auth.client.id", "The client id at that issuer."),
        ConfigKey::new(
            "bearer.auth.client.secret",
            ConfigType::Password,
            "The client secret at that issuer.",
        ),
        string_key("bearer.auth.scope", "The scope of the tokens."),
        ConfigKey::new(
            "bearer.auth.token",
            ConfigType::Password,
            "A token for the registry.",
        ),
        string_key(
            "bearer.auth.logical.cluster",
            "The registry's id in Confluent Cloud.",
        ),
        string_key(
            "bearer.auth.identity.pool.id",
            "The identity pool in Confluent Cloud.",
        ),
        string_key(
            "proxy.host",
            "The HTTP proxy through which the registry is reached.",
        ),
        ConfigKey::new("proxy.port", ConfigType::Int, "The port of that proxy."),
        number_key("http.connect.timeout.ms", "How long connecting may take."),
        number_key("http.read.timeout.ms", "How long an answer may take."),
        number_key("max.retries", "How often a request is repeated."),
        number_key("retries.wait.ms", "The first pause between two attempts."),
        number_key(
            "retries.max.wait.ms",
            "The longest pause between two attempts.",
        ),
        bool_key(
            "auto.register.schemas",
            "true",
            "Whether a new schema is registered.",
        ),
        bool_key(
            "use.latest.version",
            "false",
            "Whether records are written with the latest version. It needs \
             auto.register.schemas=false.",
        ),
        bool_key(
            "latest.compatibility.strict",
            "true",
            "Either way, each record must fit the latest version.",
        ),
        bool_key(
            "normalize.schemas",
            "false",
            "Whether the registry normalizes a schema.",
        ),
        bool_key(
            RULES_DISABLED,
            "false",
            "Whether records are written although their schema has rules, which are never run.",
        ),
        bool_key(
            "ignore.default.for.nullables",
            "false",
            "Whether a null stays null although its field has a default.",
        ),
        subject_strategy_key("key.subject.name.strategy"),
        subject_strategy_key("value.subject.name.strategy"),
        id_serializer_key("key.schema.id.serializer"),
        id_serializer_key("value.schema.id.serializer"),
        default_only_key("generalized.sum.type.support", "false"),
    ])
    .with_prefix("schema.registry.ssl.")
}

pub(super) fn avro() -> ConfigDef {
    common_config_def().with_keys(&[
        bool_key(
            "enhanced.avro.schema.support",
            "false",
            "Whether enums stay enums, and the members of a union keep their namespaces.",
        ),
        bool_key(
            "connect.meta.data",
            "true",
            "Whether the Avro schema keeps Connect's names, versions and parameters.",
        ),
        SCRUB_NAMES_KEY,
        default_only_key("allow.optional.map.keys", "false"),
        default_only_key("flatten.singleton.unions", "true"),
        default_only_key("discard.type.doc.default", "false"),
    ])
}

pub(super) fn protobuf() -> ConfigDef {
    common_config_def().with_keys(&[
        bool_key(
            "enhanced.protobuf.schema.support",
            "false",
            "Whether Connect's schemas have the packages in their names.",
        ),
        bool_key(
            "optional.for.nullables",
            "false",
            "Whether an optional field gets the label optional, so that a null survives.",
        ),
        bool_key(
            "wrapper.for.nullables",
            "false",
            "Whether an optional field gets a wrapper type, so that a null survives.",
        ),
        SCRUB_NAMES_KEY,
        default_only_key("optional.for.proto2", "true"),
        default_only_key("wrapper.for.raw.primitives", "true"),
        default_only_key("int.for.enums", "false"),
        default_only_key("generate.struct.for.nulls", "false"),
        default_only_key("generate.index.for.unions", "true"),
        default_only_key("flatten.unions", "false"),
    ])
}

pub(super) fn json_schema() -> ConfigDef {
    common_config_def().with_keys(&[
        bool_key(
            "object.additional.properties",
            "true",
            "Whether the schema allows properties that it does not name.",
        ),
        bool_key(
            "use.optional.for.nonrequired",
            "false",
            "Whether a property that is not required becomes an optional field.",
        ),
        bool_key(
            "json.fail.invalid.schema",
            "false",
            "Whether each record is validated against its JSON Schema.",
        ),
        string_key("decimal.format", "How decimals are written.")
            .default("BASE64")
            .one_of(&["BASE64", "NUMERIC"]),
        default_only_key("flatten.singleton.unions", "true"),
        default_only_key("preserve.additional.properties", "false"),
    ])
}

pub(super) fn read(config: &Config) -> Options {
    // Each converter defines only its own keys.
    let is = |key: &str, word: &str| {
        config
            .originals()
            .get(key)
            .is_some_and(|value| value.trim().eq_ignore_ascii_case(word))
    };

    Options {
        keeps_nulls: is("ignore.default.for.nullables", "true"),
        scrubs_names: is("scrub.invalid.names", "true"),
        is_enhanced: is("enhanced.avro.schema.support", "true")
            || is("enhanced.protobuf.schema.support", "true"),
        drops_meta_data: is("connect.meta.data", "false"),
        optional_for_nullables: is("optional.for.nullables", "true"),
        wrapper_for_nullables: is("wrapper.for.nullables", "true"),
        unwraps_primitives: false,
        closes_objects: is("object.additional.properties", "false"),
        optional_for_nonrequired: is("use.optional.for.nonrequired", "true"),
        validates: is("json.fail.invalid.schema", "true"),
        numeric_decimals: is("decimal.format", "NUMERIC"),
    }
}
