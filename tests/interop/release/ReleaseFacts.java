// Prints what the jars on the class path define, as JSON. See comparison.py for the form of a fact.

import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.File;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.util.*;
import java.util.jar.JarFile;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.common.protocol.*;
import org.apache.kafka.common.protocol.types.*;
import org.apache.kafka.connect.runtime.distributed.*;
import org.apache.kafka.connect.runtime.standalone.StandaloneConfig;
import org.apache.kafka.connect.storage.Converter;
import org.apache.kafka.connect.transforms.Transformation;
import org.apache.kafka.connect.transforms.predicates.Predicate;
import org.apache.kafka.server.common.*;

public class ReleaseFacts {
    static final Map<String, String> facts = new TreeMap<>();

    public static void main(String[] arguments) throws Exception {
        String classPath = System.getProperty("java.class.path");
        protocol();
        features();
        configs();
        for (String path : classPath.split(File.pathSeparator)) {
            if (new File(path).getName().matches("kafka(?!-streams).*\\.jar")) classesOf(path);
        }
        System.out.println(new ObjectMapper().writeValueAsString(Map.of("classPath", classPath, "facts", facts)));
    }

    static void protocol() {
        for (ApiKeys api : ApiKeys.values()) {
            for (var listener : api.messageType.listeners()) {
                api.toApiVersionForApiResponse(false, listener).ifPresent(served -> facts.put(
                    "api " + listener.name().toLowerCase(Locale.ROOT) + " " + api.name, served.minVersion() + "-" + served.maxVersion()));
            }
        }
        for (Errors error : Errors.values()) facts.put("error " + error.code(), error.name());
        for (var type : org.apache.kafka.common.metadata.MetadataRecordType.values()) facts.put("record metadata " + type.id(), type.name());
    }

    static void features() {
        facts.put("feature metadata.version", MetadataVersion.MINIMUM_VERSION + " to " + MetadataVersion.LATEST_PRODUCTION);
        for (Feature feature : Feature.PRODUCTION_FEATURES) {
            facts.put("feature " + feature.featureName(), feature.minimumProduction() + " to " + feature.latestProduction());
            for (MetadataVersion release : MetadataVersion.VERSIONS) {
                if (!release.isProduction()) continue;
                facts.put("level " + release + " metadata.version", "" + release.featureLevel());
                facts.put("level " + release + " " + feature.featureName(), "" + feature.defaultLevel(release));
            }
        }
    }

    static void configs() throws Exception {
        ConfigDef broker = org.apache.kafka.server.config.AbstractKafkaConfig.CONFIG_DEF;
        config("broker", broker);
        for (String name : org.apache.kafka.server.config.DynamicConfig.Broker.names()) {
            if (broker.names().contains(name)) facts.put("dynamic " + name, "exists");
        }
        config("topic", org.apache.kafka.storage.internals.log.LogConfig.configDefCopy());
        config("group", definitionIn(org.apache.kafka.coordinator.group.GroupConfig.class));
        config("client_metrics", org.apache.kafka.server.metrics.ClientMetricsConfigs.configDef());
        config("admin", org.apache.kafka.clients.admin.AdminClientConfig.configDef());
        config("consumer", org.apache.kafka.clients.consumer.ConsumerConfig.configDef());
        config("producer", org.apache.kafka.clients.producer.ProducerConfig.configDef());
        Method distributed = DistributedConfig.class.getDeclaredMethod("config", Crypto.class);
        distributed.setAccessible(true);
        config("worker", (ConfigDef) distributed.invoke(null, Crypto.SYSTEM));
        config("worker", definitionIn(StandaloneConfig.class));
        for (var plugin : ServiceLoader.load(Transformation.class)) config(plugin.getClass().getName(), plugin.config());
        for (var plugin : ServiceLoader.load(Predicate.class)) config(plugin.getClass().getName(), plugin.config());
        for (var plugin : ServiceLoader.load(Converter.class)) config(plugin.getClass().getName(), plugin.config());
    }

    static ConfigDef definitionIn(Class<?> owner) throws Exception {
        var field = Arrays.stream(owner.getDeclaredFields()).filter(it -> it.getType() == ConfigDef.class).findFirst().orElseThrow();
        field.setAccessible(true);
        return (ConfigDef) field.get(null);
    }

    static void config(String owner, ConfigDef definition) {
        if (owner.contains(".")) facts.put("plugin " + owner, "exists");
        for (var key : definition.configKeys().values()) {
            String text = key.hasDefault() ? ConfigDef.convertToString(key.defaultValue, key.type) : null;
            facts.put("config " + owner + " " + key.name, key.type + (text == null ? "" : "=" + text.replace("class ", "")));
        }
    }

    /** Finds the messages and the tools, so that no list of them can be out of date. */
    static void classesOf(String path) throws Exception {
        try (JarFile jar = new JarFile(path)) {
            for (var entry : Collections.list(jar.entries())) {
                if (!entry.getName().matches("[\\w/]*/(message|metadata|generated|tools[\\w/]*|shell|admin)/\\w+\\.class")) continue;
                String name = entry.getName().replace(".class", "").replace('/', '.');
                Class<?> found = Class.forName(name, false, ReleaseFacts.class.getClassLoader());
                if (ApiMessage.class.isAssignableFrom(found) && !Modifier.isAbstract(found.getModifiers())) {
                    message((ApiMessage) found.getConstructor().newInstance());
                } else if (name.matches("kafka\\..*|.*\\.(tools|shell)\\..*")
                    && Arrays.stream(found.getDeclaredMethods()).anyMatch(method -> method.getName().equals("main"))) {
                    facts.put("tool " + name, "exists");
                }
            }
        }
    }

    static void message(ApiMessage message) throws Exception {
        String name = message.getClass().getSimpleName().replaceAll("Data$", "");
        facts.put("message " + name, "key " + message.apiKey() + ", " + message.lowestSupportedVersion() + "-" + message.highestSupportedVersion());
        for (Schema schema : (Schema[]) message.getClass().getField("SCHEMAS").get(null)) {
            if (schema != null) fields(name, schema);
        }
    }

    /** A release can add a tagged field without a new version. */
    static void fields(String message, Type type) {
        type.arrayElementType().ifPresent(element -> fields(message, element));
        List<Field> fields = new ArrayList<>();
        if (type instanceof Schema schema) for (BoundField field : schema.fields()) fields.add(field.def);
        if (type instanceof TaggedFields tagged) fields.addAll(tagged.fields().values());
        for (Field field : fields) {
            if (!(field.type instanceof TaggedFields)) facts.put("field " + message + " " + field.name.replace("_", ""), "exists");
            fields(message, field.type);
        }
    }
}
