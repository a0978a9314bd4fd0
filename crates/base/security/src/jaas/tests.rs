use proptest::prelude::*;

use super::*;

#[test]
fn text_is_read_as_java_reads_it() {
    let module = parse_property(
        "/* c */ a.B$C Required // c\n user_a-1.b = \"x\\\"\\\\\\101\\477\\t\\q//\" 'k y'='\"' \
         w=true n=12 w=last;\n",
    )
    .unwrap();
    assert_eq!(module.class, "a.B$C");
    assert_eq!(
        module.below("").collect::<Vec<_>>(),
        [
            ("k y", "\""),
            ("n", "12"),
            ("user_a-1.b", "x\"\\A'7\tq//"),
            ("w", "last")
        ]
    );
}

#[test]
fn parse_error_reports_the_position_without_the_input() {
    for (text, error) in [
        (
            "M required p=\"secret\"",
            "expected key=\"value\" or the closing ';' at the end",
        ),
        (
            "M p=\"secret\";",
            "expected the word required at line 1, column 3",
        ),
        (
            "M required\n p=\"secret;\n\";",
            "expected a closing quote for the string at line 2, column 4",
        ),
        (
            "M required p=top secret;",
            "expected '=' at line 1, column 24",
        ),
        (
            "M required p=“secret”;",
            "expected a value in straight quotes at line 1, column 14",
        ),
        (
            "M required; N required;",
            "expected nothing after the first login module at line 1, column 13",
        ),
    ] {
        assert_eq!(parse_property(text).unwrap_err(), error);
    }

    assert_eq!(
        parse_file("A {}; A {};").unwrap_err(),
        "the section \"A\" occurs twice"
    );
}

#[test]
fn jaas_file_sections_are_read_in_any_encoding() {
    let text = format!(
        "\u{feff}KafkaServer {{\r\n com.sun.security.auth.module.Krb5LoginModule required;\r\n \
         {PLAIN_MODULE} required user_a=\"all\";\r\n}};\r\n\
         x.KafkaServer {{ {PLAIN_MODULE} required user_a=\"<${{word}}>\"; }}; Client {{ \
         org.other.Module required; }};"
    );

    for bytes in [
        text.clone().into_bytes(),
        text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
    ] {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, bytes).unwrap();

        let password = |more: &str, read_section| {
            let mut options = JavaOptions::default();
            options
                .add(
                    "KAFKA_OPTS",
                    &format!(
                        "-Xmx1G -Djava.security.auth.login.config={} {more}",
                        file.path().display()
                    ),
                )
                .unwrap();

            JaasContext::from_file(&options, &[read_section, "KafkaServer"]).map(|context| {
                context
                    .module(PLAIN_MODULE)
                    .text("user_a")
                    .unwrap()
                    .to_owned()
            })
        };

        assert_eq!(password("", "y.KafkaServer").unwrap(), "all");
        assert_eq!(password("-Dword=own", "x.KafkaServer").unwrap(), "<own>");
        assert!(
            password("", "x.KafkaServer")
                .unwrap_err()
                .0
                .ends_with("user_a has a ${NAME}, but KAFKA_OPTS has no -DNAME=VALUE")
        );
        assert!(
            password("", "Client")
                .unwrap_err()
                .0
                .contains("cannot run the Java class \"org.other.Module\"")
        );
    }
}

proptest! {
    #[test]
    fn any_value_survives_quoting(value in "(?s).{0,20}") {
        let quoted = value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n").replace('\r', "\\r");
        let module = parse_property(&format!("M required k=\"{quoted}\";")).unwrap();
        prop_assert_eq!(module.options["k"].expose(), value);
    }

    #[test]
    fn a_file_accepts_what_the_property_accepts(options in r#"( k="|"|'|\\|[0-9]|é|=| |\n|/\*\*/|/|\{|\}){0,12}"#) {
        let text = format!("M required {options}\n;");
        let file = parse_file(&format!("S {{ {text} }};"));
        prop_assert!(parse_property(&text).is_err() || file.is_ok());
    }
}
