//! Fuzzes Connect's converters: each reads the input, and each writes the results. Plain JSON
//! output must parse again. The first line is also used as a date pattern for the rest.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_connect_api::{Bytes, Data, Factory, Properties};
use ottla_data::json::{Style, read_plain, write_plain};
use ottla_java::time::SimpleDateFormat;

fuzz_target!(|bytes: &[u8]| {
    let mut converters = Vec::new();
    for plugin in ottla_connect_converters::plugins() {
        if let Factory::HeaderConverter(make) = plugin.facts().factory {
            converters.push(
                make(
                    &(plugin.facts().config_def)()
                        .parse(&Properties::new())
                        .unwrap(),
                )
                .unwrap(),
            );
        }
    }
    let input = Bytes::copy_from_slice(bytes);
    let read: Vec<Data> = converters
        .iter_mut()
        .filter_map(|converter| converter.decode(Some(&input)).ok())
        .collect();
    for data in &read {
        converters
            .iter_mut()
            .for_each(|converter| drop(converter.encode(data)));
    }
    // Skip long inputs: a number near the length limit may exceed it when written back.
    if let (Ok(value), ..900) = (read_plain(bytes), bytes.len()) {
        let mut written = Vec::new();
        write_plain(&mut written, &Data::schemaless(value), Style::default()).unwrap();
        read_plain(&written).unwrap();
    }
    if let Some((pattern, text)) = String::from_utf8_lossy(bytes).split_once('\n')
        && let Ok(format) = SimpleDateFormat::new(pattern)
        && let Some(ms) = format.parse(text)
    {
        format.format(ms);
    }
});
