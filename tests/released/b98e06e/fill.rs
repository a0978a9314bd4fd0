//! Runs `program.rs` for `make`, as an example in a checkout of b98e06e:
//! `fill overrides`, or `fill ACTION SERVERS [CLIENT_PROPERTIES]`.

mod program;

#[tokio::main]
async fn main() {
    let words: Vec<String> = std::env::args().skip(1).collect();
    if words[0] == "overrides" {
        return program::OVERRIDES.iter().for_each(|it| println!("--override={it}"));
    }
    let text = words.get(2).map(|file| std::fs::read_to_string(file).expect("a readable file")).unwrap_or_default();
    let mut client = ottla_wire::common::properties::parse(&text).expect("properties");
    client.insert("bootstrap.servers".to_owned(), words[1].clone());
    match words[0].as_str() {
        "write" => program::write(&client).await,
        "check" => program::check(&client, words[1].split(',').count()).await,
        "write-secured" => program::write_secured(&client).await,
        "check-secured" => program::check_secured(&client).await,
        other => panic!("unknown action {other}"),
    }
}
