//! Every converter of Connect reads the bytes, and every converter writes what was read. Plain JSON
//! that has been written can be read again. The first line is also a date pattern for the rest.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_connect_api::internal::Factory;
use ottla_connect_api::{Bytes, Data, Properties};
use ottla_data::json::{Style, read_plain, write_plain};
use ottla_java::time::SimpleDateFormat;

fuzz_target!(|bytes: &[u8]| {
    let mut converters = Vec::new();
    for plugin in ottla_connect_converters::plugins() {
        if let Factory::HeaderConverter(make) = plugin.facts().factory {
            converters.push(make(&(plugin.facts().config_def)().parse(&Properties::new()).unwrap()).unwrap());
        }
    }
    let input = Bytes::copy_from_slice(bytes);
    let read: Vec<Data> = converters.iter_mut().filter_map(|converter| converter.decode(Some(&input)).ok()).collect();
    for data in &read {
        converters.iter_mut().for_each(|converter| drop(converter.encode(data)));
    }
    // A number near the limit of its length may be written a little longer.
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
