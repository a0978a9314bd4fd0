//! Tests producing from files, delimited text, JSON documents and CSV.

use std::process::Stdio;
use std::sync::atomic::{AtomicU32, Ordering};

use test_support::broker::Broker;
use tokio::io::AsyncWriteExt;

use super::{assert_fails, call_at, run_ok};

/// Produces `input` to a new topic. Returns the tool's messages, then `key=value|` per record.
async fn produce_and_read(broker: &Broker, flags: &str, input: impl AsRef<[u8]>) -> String {
    static TOPICS: AtomicU32 = AtomicU32::new(0);

    let topic = format!("t{}", TOPICS.fetch_add(1, Ordering::Relaxed));
    broker.connect().create_topic(&topic, 1);
    let output = call_at(broker, &format!("ottla produce {topic} {flags}"))
        .input(input.as_ref())
        .output()
        .await;
    let schema = flags.find(" --value-schema").map_or("", |at| &flags[at..]);
    let records = run_ok(call_at(
        broker,
        &format!("ottla consume {topic} --format %k=%s\\x7c{schema}"),
    ))
    .await;
    let failed = if output.status.success() {
        ""
    } else {
        "failed "
    };
    format!(
        "{}{failed}{records}",
        String::from_utf8_lossy(&output.stderr)
            .replace("ottla produce: ", "")
            .replace(&topic, "T")
    )
}

#[track_caller]
fn assert_ends(text: &str, start: &str, end: &str) {
    assert!(text.starts_with(start) && text.ends_with(end), "{text}");
}

#[tokio::test]
async fn each_file_is_one_record_and_all_are_checked_first() {
    let broker = Broker::start();
    let folder = tempfile::tempdir().expect("a folder");
    for (name, bytes) in [
        ("a", &b"{\n \"id\": 7\n}\n"[..]),
        ("b", b"\xff\xfe\0\r\n"),
        ("empty", b""),
        ("large", &vec![0; 2 << 20]),
    ] {
        std::fs::write(folder.path().join(name), bytes).expect("written");
    }

    let produce = |flags: &str| {
        call_at(&broker, &format!("ottla produce t --create {flags}")).within(folder.path())
    };
    assert_fails(produce("--file a missing"), "cannot read missing").await;
    assert_fails(produce("--file a large"), "large has 2097152 bytes").await;

    for flags in [
        "--file b --file empty",
        "--file a --key-field id",
        "--file a --input lines",
    ] {
        run_ok(produce(flags)).await;
    }

    let stored = call_at(&broker, "ottla consume t --format %k=%s;")
        .output()
        .await
        .stdout;
    assert_eq!(
        stored,
        b"=\xff\xfe\0\r\n;=;7={\n \"id\": 7\n}\n;={;= \"id\": 7;=};"
    );
}

#[tokio::test]
async fn a_delimiter_replaces_line_breaks() {
    let broker = Broker::start();
    assert_eq!(
        produce_and_read(&broker, "--delimiter \\n--\\n", "\u{feff}a\nb\r\n--\r\nc\n").await,
        "=a\nb|=c|"
    );
    assert_eq!(
        produce_and_read(&broker, "--delimiter \\0 -f %k:%s", "a:1\0b:2\n").await,
        "a=1|b=2\n|"
    );
    let almost_one_read = "x".repeat((64 << 10) - 1);
    assert_eq!(
        produce_and_read(
            &broker,
            "--delimiter <>",
            format!("{almost_one_read}<>y<>\n")
        )
        .await,
        format!("={almost_one_read}|=y|")
    );
}

#[tokio::test]
async fn json_values_keep_their_text_and_errors_name_their_line() {
    let broker = Broker::start();
    let input = "\u{feff}[\r\n {\"z\": 1.10, \"a\": {\"id\": \
                 12345678901234567890123}}\r\n]\n{\"a.id\": \"\\u0041 ]\"}";
    let expected = r#"12345678901234567890123={"z":1.10,"a":{"id":12345678901234567890123}}|A ]={"a.id":"\u0041 ]"}|"#;
    assert_eq!(
        produce_and_read(&broker, "--input values --key-field a.id", input).await,
        expected
    );

    for (input, error) in [
        ("[1,\n01067]", "line 2 is not valid JSON"),
        ("1\r{\r\"a\" 1}", "line 3 is not valid JSON"),
        ("[1", "the array that starts on line 1 has no closing ]"),
        (
            "1\n{\"a\":\n",
            "the JSON value that starts on line 2 is incomplete",
        ),
        (
            &format!("1\n{}", "[".repeat(200_000)),
            "the record on line 2 is larger than max.request.size",
        ),
    ] {
        let result =
            produce_and_read(&broker, "--input values -X max.request.size=1000", input).await;
        assert_ends(&result, error, "failed ");
    }

    let document = "{\n\"id\":7\n}\n";
    assert_ends(
        &produce_and_read(&broker, "-q", document).await,
        "the input is multi-line JSON; add --input values",
        "failed ",
    );
    assert_eq!(
        produce_and_read(&broker, "--input lines", document).await,
        "={|=\"id\":7|=}|"
    );
    assert_ends(
        &produce_and_read(&broker, "--input json", document).await,
        "line 1: unknown field",
        "use --input values\nfailed ",
    );
}

#[tokio::test]
async fn other_encodings_are_refused_unless_they_are_named() {
    let broker = Broker::start();
    let json = b"{\"k\":1}\n{\"k\":\"\xc8\xe2\"}\n";

    for (flags, input, records) in [
        ("--input csv", &b"k\n\xc8\xe2\n"[..], r#"={"k":"Ив"}|"#),
        ("--input values", json, r#"={"k":1}|={"k":"Ив"}|"#),
        ("--key-field k", json, r#"1={"k":1}|Ив={"k":"Ив"}|"#),
    ] {
        let refused = produce_and_read(&broker, flags, input).await;
        assert!(
            refused.starts_with("line 2 is not UTF-8")
                && refused.contains("--encoding")
                && refused.contains("failed "),
            "{refused}"
        );

        let named = format!("{flags} --encoding windows-1251");
        assert_eq!(produce_and_read(&broker, &named, input).await, records);
    }

    // kcat exports the bytes of a binary value as they are.
    broker.connect().create_topic("binary", 1);
    let export = b"{\"topic\":\"binary\",\"offset\":0,\"payload\":\"\xf4\\u0003\x80\"}\n";
    run_ok(call_at(&broker, "ottla produce --input json").input(export)).await;
    let mut stored = call_at(&broker, "ottla consume binary --format %s");
    assert_eq!(stored.output().await.stdout, b"\xf4\x03\x80");

    let unmarked: Vec<u8> = r#"{"value":"a"}"#.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for flags in ["--input json", "--input values"] {
        let refused = produce_and_read(&broker, flags, &unmarked).await;
        assert!(
            refused.starts_with("line 1 contains a NUL") && refused.contains("--encoding"),
            "{refused}"
        );
    }

    for flags in ["--encoding cp1251", "--encoding cp1251 --file -"] {
        assert_eq!(produce_and_read(&broker, flags, b"\xc8\xe2").await, "=Ив|");
    }
    let unknown = call_at(&broker, "ottla produce t --encoding klingon")
        .transcript()
        .await;
    assert!(
        unknown.contains("unknown encoding") && unknown.ends_with("exit code 2\n"),
        "{unknown}"
    );
}

#[tokio::test]
async fn a_value_is_sent_while_its_pipe_stays_open() {
    let broker = Broker::start();
    broker.connect().create_topic("t", 1);
    let mut child = call_at(&broker, "ottla produce t --input values")
        .command
        .stdin(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .expect("starts");
    child
        .stdin
        .as_mut()
        .expect("a pipe")
        .write_all(b"[{ }")
        .await
        .expect("written");

    assert_eq!(
        run_ok(call_at(
            &broker,
            "ottla consume t -f -n 1 --timeout-ms 60000"
        ))
        .await,
        "{}\n"
    );
}

#[tokio::test]
#[ignore = "slow"]
async fn csv_is_read_as_spreadsheets_save_it() {
    let broker = Broker::start();
    let clean = "zip,name\n01067,é\n2,\"a\n\"\"b\"\"\"\n";
    let records = r#"01067={"zip":"01067","name":"é"}|2={"zip":"2","name":"a\n\"b\""}|"#;
    let csv =
        async |input: &[u8]| produce_and_read(&broker, "--input csv --key-field zip", input).await;

    for input in [
        clean,
        &format!("\u{feff}sep=:\r\n{}", clean.replace(',', ":")),
        "\r\nzip;name;\r\n;;\r\n01067;é;\r\n\r\n2;\"a\n\"\"b\"\"\";",
        "zip, name \r01067, é \r2,\"a\n\"\"b\"\"\" \r",
    ] {
        assert_eq!(csv(input.as_bytes()).await, records, "{input}");
    }

    let utf16: Vec<u8> = format!("\u{feff}{}", clean.replace(',', "\t"))
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    assert_eq!(csv(&utf16).await, records);
    assert_ends(
        &csv(&clean.chars().map(|letter| letter as u8).collect::<Vec<_>>()).await,
        "line 2 is not UTF-8",
        "--encoding\nfailed ",
    );
    assert_eq!(csv(b"ZIP\nTotal\n").await, r#"Total={"ZIP":"Total"}|"#);
    assert_eq!(
        produce_and_read(&broker, "--input csv", "a,b \n 1 , 2 \n").await,
        r#"={"a":" 1 ","b":"2"}|"#
    );
    assert_eq!(
        produce_and_read(&broker, "--input csv --header-line 1", "name\nDoe, Jane\n").await,
        r#"={"name":"Doe, Jane"}|"#
    );
    assert_eq!(
        produce_and_read(
            &broker,
            "--input csv --header-line 2",
            "by,me\r\nn\r\na;b\r\n"
        )
        .await,
        r#"={"n":"a;b"}|"#
    );

    for (input, error) in [
        ("a,b\r\n\r\n1,\"x\r\n2,y\r\n", "line 3, column 2: unclosed"),
        ("a,b\n1,\"x\n2,\"y\"\n", "line 2, column 2: unclosed"),
        ("a,b\r\r1,2,3\r", "line 3 has 3 columns"),
        ("\"a\na\",b\n1,2,3\n", "line 3 has 3 columns,"),
        ("a,b\n1\0,2\n", "line 2 contains a NUL"),
        ("1,x\n2,y\n", "line 1 looks like data"),
        (
            "name\nSmith, John\nDoe, Jane\n",
            "cannot tell whether line 1 is a title",
        ),
        ("a, b;c, d\nA, B;1,5\n", "cannot tell whether ',' or ';'"),
        ("a,b;c\n1,2;3\n", "cannot tell whether ',' or ';'"),
    ] {
        assert_ends(
            &produce_and_read(&broker, "--input csv", input).await,
            error,
            "failed ",
        );
    }
}

/// Returns the records that a dry run prints for CSV, with `'` for `"`, and its messages.
async fn preview_csv(broker: &Broker, flags: &str, input: &str) -> (String, String) {
    let command = format!("ottla produce t --input csv --dry-run {flags}");
    let mut call = call_at(broker, command.trim_end()).input(input.replace('\'', "\"").as_bytes());
    let output = call.output().await;

    let records = String::from_utf8_lossy(&output.stdout).replace('"', "'");
    assert_eq!(output.status.success(), !records.is_empty(), "{output:?}");
    (
        records.replace('\n', ""),
        String::from_utf8_lossy(&output.stderr).into_owned(),
    )
}

#[tokio::test]
async fn unnamed_and_repeated_columns_are_named_by_position() {
    let broker = Broker::start();
    broker.connect().create_topic("t", 1);
    let indexed = "{'column_1':'1','a':'x','b':'y'}";

    for (input, expected) in [
        (",a,b\n1,x,y\n", indexed),
        ("'','a','b'\r'1','x','y'\r", indexed),
        ("\ta\tb\n1\tx\ty\n", indexed),
        (",b\n1,x\n", "{'column_1':'1','b':'x'}"),
        (",0,1\n0,x,y\n", "{'column_1':'0','0':'x','1':'y'}"),
        (
            ",a,b\n0,,\n1,x,y\n",
            "{'column_1':'0','a':'','b':''}{'column_1':'1','a':'x','b':'y'}",
        ),
        (
            "a,a,a_2,,column_4\n1,2,3,4,5\n",
            "{'a':'1','a_2_':'2','a_2':'3','column_4_':'4','column_4':'5'}",
        ),
        (
            "a,b,,\n1,2,,\n3,4,5,\n",
            "{'a':'1','b':'2','column_3':''}{'a':'3','b':'4','column_3':'5'}",
        ),
    ] {
        let read = preview_csv(&broker, "", input).await;
        assert_eq!(read, (expected.to_owned(), String::new()), "{input}");
    }

    let unused = preview_csv(&broker, "", ",a,,b,\n,1,,2\n").await;
    assert_eq!(unused, ("{'a':'1','b':'2'}".to_owned(), String::new()));
}

#[tokio::test]
async fn the_separator_is_that_of_the_header() {
    let broker = Broker::start();
    broker.connect().create_topic("t", 1);

    for (input, expected) in [
        ("a;b\n1,5;x,y,z\n", "{'a':'1,5','b':'x,y,z'}"),
        ("a;b, net\nx;y\n", "{'a':'x','b, net':'y'}"),
        ("'a';'b,c'\n'x';'y,z'\n", "{'a':'x','b,c':'y,z'}"),
        ("'a'',\nb'|c\nx|y\n", "{'a\\',\\nb':'x','c':'y'}"),
        ("a';b\nx;y\n", "{'a\\'':'x','b':'y'}"),
        (" \r\n\t\r\na,b\r\nx,y\r\n", "{'a':'x','b':'y'}"),
        ("a\n'x, y'\n", "{'a':'x, y'}"),
    ] {
        let read = preview_csv(&broker, "", input).await;
        assert_eq!(read, (expected.to_owned(), String::new()), "{input}");
    }
}

#[tokio::test]
async fn an_ambiguous_layout_is_rejected_and_its_flag_resolves_it() {
    let broker = Broker::start();
    broker.connect().create_topic("t", 1);
    let title = "cannot tell whether line 1 is a title or the header";
    let row_names = "--header-line 1 --columns a,b";

    for (input, cause, flags) in [
        ("Towns\na,b\n1,x\n", title, "--header-line 2"),
        ("Towns\r\n\r\n'a';'b'\r\n1;x\r\n", title, "--header-line 3"),
        ("Towns;\n;\na;b\n1;x\n", title, "--header-line 3"),
        (",Towns,\na,b,\n1,x,\n", title, "--header-line 2"),
        ("Towns, 2026;\na;b\n1;x\n", title, "--header-line 2"),
        ("Towns, 2026\nDraft\na\tb\n1\tx\n", title, "--header-line 3"),
        // R writes row names without a cell above them.
        ("'b'\n'1','x'\n", title, row_names),
        ("'a' 'b'\n1 'x'\n", "misplaced quote", "--delimiter \\x20"),
    ] {
        let (records, messages) = preview_csv(&broker, "", input).await;
        let (flag, _) = flags.split_once(' ').expect("a value");
        assert!(
            records.is_empty() && messages.contains(cause) && messages.contains(flag),
            "{input}: {records} {messages}"
        );

        let clean = ("{'a':'1','b':'x'}".to_owned(), String::new());
        assert_eq!(preview_csv(&broker, flags, input).await, clean, "{input}");
    }

    let (_, messages) = preview_csv(&broker, "--key-field a", "Towns\na,b\n1,x\n").await;
    assert!(
        messages.contains("skip a title with --header-line"),
        "{messages}"
    );
}

#[tokio::test]
async fn the_type_line_of_powershell_is_not_the_header() {
    let broker = Broker::start();
    broker.connect().create_topic("t", 1);

    for (flags, input, expected) in [
        ("", "#TYPE System.Object\r\n'a'\r\n'x'\r\n", "{'a':'x'}"),
        ("", "#TYPE System.Object\na,b\nx,y\n", "{'a':'x','b':'y'}"),
        ("", "#TYPE\nx\n", "{'#TYPE':'x'}"),
        ("--header-line 1", "#TYPE a\nx\n", "{'#TYPE a':'x'}"),
    ] {
        let (records, messages) = preview_csv(&broker, flags, input).await;
        assert_eq!(records, expected, "{input}: {messages}");
    }
}

#[tokio::test]
async fn a_preamble_as_wide_as_the_table_is_rejected() {
    let broker = Broker::start();
    broker.connect().create_topic("t", 1);
    let table = "name,score\nann,1\nbob,2\ncy,3\n";

    for (preamble, line) in [
        ("Exported,3 March\n", 2),
        ("Account:,Main\r\nPeriod:,March 2026\r\n", 3),
        ("Report,Sales\r\n,\r\n", 3),
        ("Exported,3 March\n\nBy,me\n", 4),
    ] {
        let input = format!("{preamble}{table}");
        let flag = format!("--header-line {line}");
        // A pipe is not validated in advance, and still none of it is sent.
        let call = call_at(&broker, "ottla produce t --input csv");
        assert_fails(call.piped_input(input.as_bytes()), &flag).await;

        let clean = preview_csv(&broker, "", table).await;
        assert_eq!(preview_csv(&broker, &flag, &input).await, clean);
    }

    assert_eq!(run_ok(call_at(&broker, "ottla consume t")).await, "");

    for (flags, input) in [
        ("", "name,score\nann,none\nbob,2\ncy,3\n"),
        ("", "name,q1\nann,\nbob,2\ncy,3\n"),
        ("", "name,line2\nann,x\nbob,y\ncy,z\ndi,4\n"),
        ("", "name,q1\r\nann,absent\r\nbob,2\r\ncy,3\r\n"),
        ("--header-line 1", "name,May 2026\nann,ill\nbob,2\ncy,3\n"),
    ] {
        assert_eq!(preview_csv(&broker, flags, input).await.1, "", "{input}");
    }
}

#[tokio::test]
async fn csv_may_lack_a_header_or_the_last_cells_of_a_row() {
    let broker = Broker::start();
    broker.connect().create_topic("t", 1);
    let both = "{'a':'1','b':'x'}{'a':'2','b':''}";

    for (flags, input, expected, message) in [
        ("", "a,b\n1,x\n2\n", both, ""),
        ("", "a,b\r\n1,x\r\n2\r\n", both, ""),
        ("", "a,b,\n1,x\n2,", both, ""),
        ("", "a,b\n1,x\n2", "", "seems to be cut off"),
        ("", "a,b\n1,x\n2,\n\x1a", both, ""),
        ("", "a,b,c\n1,x,y\nThe end\n", "", "line 3 has only 1 of 3"),
        ("", "a,b\n1,x\n(1 row)\n", "", "line 3 has only 1 of 2"),
        ("", "```\na\nx\n```\n", "", "Markdown"),
        ("--columns a,b", "1;x\n2;\n", both, ""),
        ("--columns a,b", "a,b\n1,x\n2,\n", both, ""),
        ("--columns a,b --header-line 1", "c\n1,x\n2,\n", both, ""),
        (
            "--columns a",
            "x, y\nx, y\n",
            "{'a':'x, y'}{'a':'x, y'}",
            "",
        ),
        ("--columns a,b", "1,5;2,5\n", "{'a':'1,5','b':'2,5'}", ""),
        ("--columns a,b", "1,5;2\n", "", "--delimiter"),
        ("", "a\nx\ny, z\n", "", "or quote a cell"),
        (
            "--columns a,b --delimiter ;",
            "1,5;2\n",
            "{'a':'1,5','b':'2'}",
            "",
        ),
        ("", "0.5,0.5\n", "", "name the columns with --columns"),
        ("", "1,x\n2,y\n", "", "name the columns with --columns"),
        ("--columns a,b", "1,x,y\n", "", "but --columns has 2"),
        ("", "id,name\n1,Doe, Jane\n", "", "line 2 has 3 columns"),
        ("", "a\tb\n1\tx\t\n", "", "line 2 has 3 columns"),
        ("", "by\tme\na\tb\tc\n1\t2\t3\n", "", "line 2 has 3 columns"),
    ] {
        let (records, messages) = preview_csv(&broker, flags, input).await;
        assert_eq!(records, expected, "{input}: {messages}");
        assert!(
            messages.contains(message) && messages.is_empty() == message.is_empty(),
            "{input}: {messages}"
        );
    }
}

#[tokio::test]
async fn a_schema_gives_csv_cells_their_types() {
    let broker = Broker::start();
    let folder = tempfile::tempdir().expect("a folder");
    let avro = r#"{"type":"record","name":"R","fields":[{"name":"s","type":"string"},{"name":"n","type":["null","int"]},{"name":"b","type":"boolean"}]}"#;
    let json = r#"{"type":"object","properties":{"s":{"type":"string"},"n":{"type":["null","integer"]},"b":{"type":"boolean"}}}"#;
    for (name, schema) in [("r.avsc", avro), ("r.json", json)] {
        let path = folder.path().join(name);
        std::fs::write(&path, schema).expect("written");
        let flags = format!("-q --input csv --value-schema {}", path.display());
        let valid = "S,n,B\n1,2,TRUE\n,,false\n";
        assert_eq!(
            produce_and_read(&broker, &flags, valid).await,
            r#"={"s":"1","n":2,"b":true}|={"s":"","n":null,"b":false}|"#
        );
        assert_ends(
            &produce_and_read(&broker, &flags, format!("{valid}x,01067,true\n")).await,
            "line 4: the value does not fit its schema",
            "failed ",
        );
    }
}

#[tokio::test]
async fn a_number_that_would_become_another_time_is_rejected() {
    let broker = Broker::start();
    broker.connect().create_topic("t", 1);
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("r.avsc");
    let fields = r#"{"name":"day","type":["null",{"type":"int","logicalType":"date"}]},
        {"name":"ms","type":["null",{"type":"long","logicalType":"timestamp-millis"}]},
        {"name":"us","type":{"type":"long","logicalType":"timestamp-micros"}}"#;
    let schema = format!(r#"{{"type":"record","name":"R","fields":[{fields}]}}"#);
    std::fs::write(&path, schema).expect("written");
    let flags = format!("-q --bare --value-schema {}", path.display());

    for (row, message) in [
        ("2026-03-15,1769848200000,1769848200000000", ""),
        (",253402300799000,0", ""),
        ("46096,,0", "line 2, column 'day': 46096 is a number"),
        (",1769848200,0", "looks like seconds"),
        (",1769848200000000,0", "looks like microseconds"),
        (",46096,0", "looks like a spreadsheet's day number"),
        (",,1769848200000", "looks like milliseconds"),
    ] {
        let (records, messages) =
            preview_csv(&broker, &flags, &format!("day,ms,us\n{row}\n")).await;
        assert!(
            messages.contains(message) && records.is_empty() != message.is_empty(),
            "{row}: {messages}"
        );
    }
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_terminal_gets_progress_and_then_a_summary() {
    let broker = Broker::start();
    let folder = tempfile::tempdir().expect("a folder");
    let script = r#"for i in $(seq 600); do [ -e stop ] && break; seq 2000; sleep .1; done | "$0" produce t --create -b "$1""#;
    let mut shell = std::process::Command::new("sh");
    shell
        .args(["-c", script])
        .arg(test_support::programs::path("ottla"))
        .arg(broker.address.to_string());

    let screen = super::screen::Screen::from_command(
        shell
            .current_dir(folder.path())
            .env("XDG_CONFIG_HOME", "/nonexistent"),
    );
    screen.shows(&[" records, ", "B/s"]).await;
    std::fs::write(folder.path().join("stop"), "").expect("written");
    screen
        .shows(&["Sent ", ",000 records to t."])
        .await
        .lacks("B/s")
        .await;
}
