//! Tests the Rust serializers against a real registry.

use ottla::serdes::prost::Message;
use ottla::serdes::prost_reflect::prost_types::{
    DescriptorProto, FieldDescriptorProto, FileDescriptorProto,
};
use ottla::serdes::prost_reflect::{DescriptorPool, DynamicMessage};
use ottla::serdes::{
    Deserializer, RegistryClient, Schema, SchemaChoice, Serializer, SubjectNameStrategy,
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use test_support::broker::Broker;
use test_support::call::call;

use super::{Registry, start};

const SCHEMA_V1: &str = r#"{"type": "record", "name": "Order", "namespace": "shop", "fields": [{"name": "item", "type": "string"}]}"#;
const SCHEMA_V2: &str = r#"{"type": "record", "name": "Order", "namespace": "shop", "fields": [
    {"name": "quantity", "type": "long", "default": 1}, {"name": "item", "type": "string"}]}"#;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename = "Order")]
struct RecordV1 {
    item: String,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename = "Order")]
struct RecordV2 {
    quantity: i64,
    item: String,
}

fn sample_record() -> RecordV1 {
    RecordV1 {
        item: "tea".to_owned(),
    }
}

fn avro(text: &str) -> Schema {
    Schema::avro(text).expect("valid")
}

#[tokio::test]
async fn schema_versions_read_each_others_records_and_cached_schemas_need_no_registry()
-> anyhow::Result<()> {
    let (_broker, server) = start();
    let registry = RegistryClient::new(&server.url)?;
    let serializer = Serializer::avro(&registry, &avro(SCHEMA_V1))?;
    let old = serializer
        .serialize("orders", &sample_record())
        .await?
        .bytes;
    assert_eq!(old, b"\0\0\0\0\x01\x06tea");
    let new = Serializer::avro(&registry, &avro(SCHEMA_V2))?
        .serialize(
            "orders",
            &RecordV2 {
                quantity: 2,
                item: sample_record().item,
            },
        )
        .await?
        .bytes;
    assert_eq!(server.get("/subjects/orders-value/versions"), json!([1, 2]));

    assert_eq!(
        Deserializer::avro(&registry, &avro(SCHEMA_V1))?
            .deserialize("orders", &[], Some(&new))
            .await?,
        Some(sample_record())
    );
    let deserializer = Deserializer::<RecordV2>::avro(&registry, &avro(SCHEMA_V2))?;
    let read = async |bytes: Option<&[u8]>| deserializer.deserialize("orders", &[], bytes).await;
    assert_eq!(
        read(Some(&old)).await?,
        Some(RecordV2 {
            quantity: 1,
            item: sample_record().item
        })
    );
    assert_eq!(read(None).await?, None);
    assert!(
        read(Some(b"tea"))
            .await
            .expect_err("text")
            .to_string()
            .starts_with("the value has no schema id")
    );
    assert_eq!(
        read(Some(&[0, 0, 0, 0, 99]))
            .await
            .expect_err("an unknown id")
            .error_code(),
        Some(40403)
    );

    drop(server);
    assert_eq!(
        serializer
            .serialize("orders", &sample_record())
            .await?
            .bytes,
        old
    );
    assert!(read(Some(&old)).await.is_ok());
    Ok(())
}

#[tokio::test]
async fn the_options_choose_the_subject_the_version_and_the_place_of_the_id() -> anyhow::Result<()>
{
    let (_broker, server) = start();
    let registry = RegistryClient::new(&server.url)?;
    let first = || Serializer::<RecordV1>::avro(&registry, &avro(SCHEMA_V1));
    assert!(
        first()?
            .schema_choice(SchemaChoice::LookUp)
            .serialize("t", &sample_record())
            .await
            .expect_err("not registered")
            .is_not_found()
    );

    first()?
        .subject_name_strategy(SubjectNameStrategy::RecordName)
        .serialize("t", &sample_record())
        .await?;
    first()?
        .subject_name_strategy(SubjectNameStrategy::TopicRecordName)
        .serialize("t", &sample_record())
        .await?;

    let key = first()?
        .for_keys()
        .id_in_header()
        .serialize("t", &sample_record())
        .await?;
    assert_eq!(
        server.get("/subjects"),
        json!(["shop.Order", "t-key", "t-shop.Order"])
    );
    assert_eq!(
        (&key.bytes[..], &key.headers[0].key[..]),
        (&b"\x06tea"[..], &b"__key_schema_id"[..])
    );

    let keys = Deserializer::avro(&registry, &avro(SCHEMA_V1))?.for_keys();
    assert_eq!(
        keys.deserialize("t", &key.headers, Some(&key.bytes))
            .await?,
        Some(sample_record())
    );

    assert_eq!(
        [
            server.register("old-value", "AVRO", SCHEMA_V1),
            server.register("new-value", "AVRO", SCHEMA_V2)
        ],
        [1, 2]
    );
    assert_eq!(
        first()?
            .schema_choice(SchemaChoice::Latest)
            .serialize("new", &sample_record())
            .await?
            .bytes,
        b"\0\0\0\0\x02\x02\x06tea"
    );

    let second = Serializer::avro(&registry, &avro(SCHEMA_V2))?.schema_choice(SchemaChoice::Latest);
    let refusal = second
        .serialize(
            "old",
            &RecordV2 {
                quantity: 2,
                item: sample_record().item,
            },
        )
        .await
        .expect_err("a field would be lost");
    assert_eq!(
        refusal.to_string(),
        "the latest version: Order.quantity: the schema has no such field, so its value would be \
         lost"
    );

    Ok(())
}

/// Returns a file whose messages each have one field of the type `field_type`, or a string.
fn file(
    name: &str,
    imports: &[&str],
    messages: &[&str],
    field_type: Option<&str>,
) -> FileDescriptorProto {
    let field = FieldDescriptorProto {
        name: Some("f".to_owned()),
        number: Some(1),
        label: Some(1),
        r#type: Some(if field_type.is_some() { 11 } else { 9 }),
        type_name: field_type.map(str::to_owned),
        ..Default::default()
    };

    let message = |name: &&str| DescriptorProto {
        name: Some((*name).to_owned()),
        field: vec![field.clone()],
        ..Default::default()
    };
    FileDescriptorProto {
        name: Some(name.to_owned()),
        syntax: Some("proto3".to_owned()),
        dependency: imports.iter().map(|import| (*import).to_owned()).collect(),
        message_type: messages.iter().map(message).collect(),
        ..Default::default()
    }
}

#[tokio::test]
async fn the_imports_of_a_descriptor_become_references() -> anyhow::Result<()> {
    let (_broker, server) = start();
    let registry = RegistryClient::new(&server.url)?;
    let mut pool = DescriptorPool::global();
    let shop = file(
        "shop.proto",
        &["common/money.proto", "google/protobuf/empty.proto"],
        &["Paid", "Refunded"],
        Some(".Money"),
    );
    pool.add_file_descriptor_protos([file("common/money.proto", &[], &["Money"], None), shop])?;
    let [paid, refunded] =
        ["Paid", "Refunded"].map(|name| pool.get_message_by_name(name).expect("a message"));

    let message = DynamicMessage::decode(refunded.clone(), &b"\x0a\x03\x0a\x015"[..])?;
    let value = Serializer::protobuf(&registry, &Schema::from_descriptor(&refunded)?)?
        .serialize("t", &message)
        .await?
        .bytes;
    assert_eq!(
        value,
        [&[0, 0, 0, 0, 2, 2, 2][..], &message.encode_to_vec()].concat()
    );
    let references =
        json!([{"name": "common/money.proto", "subject": "common/money.proto", "version": 1}]);
    assert_eq!(
        server.get("/subjects/t-value/versions/1")["references"],
        references
    );

    // For prost, `()` is a message without fields.
    let read = async |message| {
        Deserializer::<()>::protobuf(&registry, &Schema::from_descriptor(message)?)?
            .deserialize("t", &[], Some(&value))
            .await
    };
    assert_eq!(read(&refunded).await, Ok(Some(())));
    assert_eq!(
        read(&paid).await.expect_err("not paid").to_string(),
        "schema 2: the record is another message of that schema"
    );
    Ok(())
}

#[tokio::test]
async fn a_json_schema_is_validated_with_the_files_that_it_refers_to() -> anyhow::Result<()> {
    let (_broker, server) = start();
    let folder = tempfile::tempdir()?;
    let registry = RegistryClient::new(&server.url)?;
    std::fs::write(
        folder.path().join("order.json"),
        r#"{"properties": {"quantity": {"$ref": "quantity.json"}}}"#,
    )?;
    std::fs::write(
        folder.path().join("quantity.json"),
        r#"{"type": "integer", "minimum": 1}"#,
    )?;

    let serializer = Serializer::json(
        &registry,
        &Schema::load(folder.path().join("order.json"), &[])?,
    )?;
    let mut value = serializer
        .serialize("t", &json!({"quantity": 2}))
        .await?
        .bytes;
    assert!(
        serializer
            .serialize("t", &json!({"quantity": 0}))
            .await
            .is_err()
    );
    assert_eq!(server.get("/subjects"), json!(["quantity.json", "t-value"]));

    value.splice(5.., *br#"{"quantity": 0}"#);
    assert_eq!(
        Deserializer::json(&registry)
            .deserialize("t", &[], Some(&value))
            .await?,
        Some(json!({"quantity": 0}))
    );
    assert!(
        Deserializer::<Value>::validated_json(&registry)
            .deserialize("t", &[], Some(&value))
            .await
            .is_err()
    );

    let refusal = Deserializer::<RecordV1>::avro(&registry, &avro(SCHEMA_V1))?
        .deserialize("t", &[], Some(&value))
        .await
        .expect_err("not Avro");
    assert_eq!(
        refusal.to_string(),
        "schema 2: the schema is of type JSON, and not AVRO"
    );

    Ok(())
}

#[tokio::test]
async fn a_secured_registry_needs_its_ca_and_credentials() -> anyhow::Result<()> {
    let broker = Broker::start();
    let folder = tempfile::tempdir()?;
    let folder = folder.path().display().to_string();
    assert!(
        call(&format!("ottla certificates {folder}/made"))
            .output()
            .await
            .status
            .success()
    );

    std::fs::write(format!("{folder}/passwords"), "ann: secret")?;
    let keystore = format!("ssl.keystore.location={folder}/made/server/server.pem");
    let passwords = format!("authentication.password.file={folder}/passwords");
    let secured = [
        "listeners=https://localhost:0",
        "ssl.keystore.type=PEM",
        &keystore,
        "authentication.method=BASIC",
        &passwords,
    ];

    let server = Registry::start(&broker, &secured);

    let authority = format!("{folder}/made/server/ca.pem");
    let properties = [
        ("schema.registry.url", server.url.as_str()),
        ("schema.registry.ssl.truststore.type", "PEM"),
        ("schema.registry.ssl.truststore.location", &authority),
        ("basic.auth.user.info", "ann:secret"),
    ];
    let write = async |count: usize| {
        let registry = RegistryClient::from_properties(properties[..count].iter().copied())?;
        Serializer::avro(&registry, &avro(SCHEMA_V1))?
            .serialize("t", &sample_record())
            .await
    };
    assert!(
        write(1)
            .await
            .expect_err("an unknown authority")
            .to_string()
            .starts_with("cannot reach the schema registry at https://")
    );

    assert!(
        write(3)
            .await
            .expect_err("no login")
            .to_string()
            .contains("asks for a login")
    );

    write(4).await?;
    Ok(())
}
