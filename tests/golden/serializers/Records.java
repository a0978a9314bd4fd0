// Prints records as the serializers of AWS Glue and Apicurio write them. It contacts no registry.
//
// Run `java -cp JARS Records.java NAME > NAME.jsonl` in this folder. JARS are these artifacts and
// their dependencies, which `mvn dependency:build-classpath` lists:
//
//   glue       software.amazon.glue:schema-registry-serde:1.1.25
//   apicurio2  io.apicurio:apicurio-registry-serdes-{avro,jsonschema,protobuf}-serde:2.6.13.Final
//   apicurio3  io.apicurio:apicurio-registry-{avro,jsonschema,protobuf}-serde-kafka:3.1.7,
//              and org.jetbrains.kotlin:kotlin-stdlib:2.2.21, since Maven selects one that is too old
//
// A line has the serializer's settings, the schema file, the record's bytes and headers in hex, and
// the JSON of the data. The libraries are loaded by reflection, because each run has only one.
import com.fasterxml.jackson.databind.ObjectMapper;
import com.google.protobuf.Descriptors.Descriptor;
import com.google.protobuf.Descriptors.FileDescriptor;
import com.google.protobuf.DynamicMessage;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Proxy;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.*;
import org.apache.avro.Schema;
import org.apache.avro.generic.GenericRecordBuilder;
import org.apache.kafka.common.header.internals.RecordHeaders;
import org.apache.kafka.common.serialization.Serializer;

public class Records {
    static final ObjectMapper JSON = new ObjectMapper();
    static final String GLUE = "com.amazonaws.services.schemaregistry.";
    static final String APICURIO = "io.apicurio.registry.";

    static boolean isGlue;

    public static void main(String[] args) throws Exception {
        isGlue = args[0].equals("glue");
        String setting = isGlue ? "compression" : "apicurio.registry.headers.enabled";
        String other = isGlue ? "ZLIB" : String.valueOf(args[0].equals("apicurio3"));

        for (Map<String, String> settings : List.of(Map.<String, String>of(), Map.of(setting, other))) {
            printProtobuf(settings);
            printAvroAndJson(settings);
        }
    }

    static void printProtobuf(Map<String, String> settings) throws Exception {
        String parser = isGlue ? GLUE + "utils.apicurio." : APICURIO + "utils.protobuf.schema.";
        FileDescriptor file = (FileDescriptor) Class.forName(parser + "FileDescriptorUtils")
            .getMethod("protoFileToFileDescriptor", String.class, String.class, Optional.class)
            .invoke(null, Files.readString(Path.of("shop.proto")), "shop.proto", Optional.of("shop"));

        List<Descriptor> types = new ArrayList<>(file.getMessageTypes());
        types.add(file.findMessageTypeByName("Order").findNestedTypeByName("Line"));

        for (Descriptor type : types) {
            var number = type.findFieldByNumber(2);
            var message = DynamicMessage.newBuilder(type).setField(type.findFieldByNumber(1), "o-1").setField(number, 250L).build();
            var data = new TreeMap<>(Map.of("orderId", "o-1", number.getJsonName(), "250"));

            print(settings, "shop.proto", false, message, data);
            if (type.getName().equals("Refund")) {
                print(settings, "shop.proto", true, message, data);
            }
        }
    }

    static void printAvroAndJson(Map<String, String> settings) throws Exception {
        // With an amount of 0, the Avro data begins with the same byte as Confluent's frame.
        var data = new TreeMap<String, Object>(Map.of("amount", 0, "id", "order-1"));
        Schema schema = new Schema.Parser().parse(Files.readString(Path.of("order.avsc")));
        print(settings, "order.avsc", false, new GenericRecordBuilder(schema).set("amount", 0L).set("id", "order-1").build(), data);

        Object document = data;
        if (isGlue) {
            Object builder = Class.forName(GLUE + "serializers.json.JsonDataWithSchema")
                .getMethod("builder", String.class, String.class)
                .invoke(null, Files.readString(Path.of("order.json")), JSON.writeValueAsString(data));
            document = call(builder, "build");
        }
        print(settings, "order.json", false, document, data);
    }

    @SuppressWarnings("unchecked")
    static void print(Map<String, String> settings, String file, boolean isKey, Object input, Object data) throws Exception {
        var config = new HashMap<String, Object>(settings);
        var serializer = (Serializer<Object>) (isGlue ? glue(file, config) : apicurio(file, config));
        serializer.configure(config, isKey);

        var headers = new RecordHeaders();
        byte[] bytes = serializer.serialize("shop", headers, input);
        var headersInHex = new LinkedHashMap<String, String>();
        headers.forEach(header -> headersInHex.put(header.key(), HexFormat.of().formatHex(header.value())));

        var line = new LinkedHashMap<String, Object>();
        line.put("settings", settings);
        line.put("schema", file);
        line.put("isKey", isKey);
        line.put("bytes", HexFormat.of().formatHex(bytes));
        line.put("headers", headersInHex);
        line.put("data", data);
        System.out.println(JSON.writeValueAsString(line));
    }

    // With the id of a schema version, Glue's serializer makes no request.
    static Object glue(String file, Map<String, Object> config) throws Exception {
        config.put("region", "us-east-1");
        config.put("endpoint", "http://127.0.0.1");
        config.put("dataFormat", file.endsWith("proto") ? "PROTOBUF" : file.endsWith("avsc") ? "AVRO" : "JSON");
        return Class.forName(GLUE + "serializers.GlueSchemaRegistryKafkaSerializer")
            .getConstructor(Map.class, UUID.class)
            .newInstance(config, UUID.fromString("5b1c7a0e-3f2d-4c8e-9a6b-1d2e3f405162"));
    }

    // The resolver stands in for the registry, and gives every schema the id 7.
    static Object apicurio(String file, Map<String, Object> config) throws Exception {
        // Validation would need the registry's JSON Schema. It changes no byte of a record.
        config.put("apicurio.registry.serde.validation-enabled", "false");

        Object[] parser = new Object[1];
        InvocationHandler resolve = (proxy, method, args) -> switch (method.getName()) {
            case "configure" -> parser[0] = args[1];
            case "getSchemaParser" -> parser[0];
            case "resolveSchema" -> {
                Object result = Class.forName(APICURIO + "resolver.SchemaLookupResult").getMethod("builder").invoke(null);
                if (!file.endsWith("json")) {
                    call(result, "parsedSchema", call(parser[0], "getSchemaFromData", args[0]));
                }
                yield call(call(call(result, "globalId", 7L), "contentId", 7L), "build");
            }
            default -> null;
        };

        Class<?> resolver = Class.forName(APICURIO + "resolver.SchemaResolver");
        String format = file.endsWith("proto") ? "protobuf.Protobuf" : file.endsWith("avsc") ? "avro.Avro" : "jsonschema.JsonSchema";
        return Class.forName(APICURIO + "serde." + format + "KafkaSerializer")
            .getConstructor(resolver)
            .newInstance(Proxy.newProxyInstance(resolver.getClassLoader(), new Class<?>[] {resolver}, resolve));
    }

    static Object call(Object target, String name, Object... args) throws Exception {
        for (var method : target.getClass().getMethods()) {
            if (method.getName().equals(name) && method.getParameterCount() == args.length) {
                return method.invoke(target, args);
            }
        }
        throw new NoSuchMethodException(name);
    }
}
