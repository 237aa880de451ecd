import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Set;
import java.util.function.Function;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import javax.lang.model.SourceVersion;
import tools.jackson.databind.JsonNode;
import tools.jackson.databind.json.JsonMapper;

/**
 * Generates the packages org.kanjo.types and org.kanjo.api from spec/types.json, and the class
 * org.kanjo.PlainOperations from sdk/builders.json. The build runs it as
 * {@code java TypeGenerator.java TYPES_JSON BUILDERS_JSON OUTPUT_DIRECTORY}.
 *
 * <p>A struct becomes a record, an enum without content a Java enum, and any other enum a sealed
 * interface. Aliases are replaced by their definitions. The tables become org.kanjo.proof.RowVersion.
 */
final class TypeGenerator {
  /** A Java type and the expression of its codec. */
  record Type(String name, String boxed, String codec) {
    Type(String name, String codec) {
      this(name, name, codec);
    }
  }

  record Field(String json, String name, Type type, String doc, JsonNode fallback, boolean omit, boolean isOptional) {}

  /** A parameter of a builder, and the expression of its field. Without a type, it is implied. */
  record Parameter(String name, String type, String doc, String value) {}

  private static final JsonMapper JSON = new JsonMapper();

  private final Map<String, JsonNode> definitions = new HashMap<>();
  private final Map<String, String> packages = new HashMap<>();
  /** The sealed interfaces that a struct implements, where the struct itself is the variant. */
  private final Map<String, String> interfaces = new HashMap<>();

  private String current;
  private String currentPackage;
  private final Set<String> imports = new HashSet<>();
  private final Set<String> nestedNames = new HashSet<>();

  public static void main(String[] arguments) throws IOException {
    new TypeGenerator().generate(JSON.readTree(Path.of(arguments[0])), JSON.readTree(Path.of(arguments[1])), Path.of(arguments[2]));
  }

  private void generate(JsonNode description, JsonNode builders, Path output) throws IOException {
    for (String section : List.of("types", "api")) {
      description.get(section).forEachEntry((name, definition) -> {
        definitions.put(name, definition);
        packages.put(name, "org.kanjo." + section);
        if (definition.has("tag")) {
          definition.get("variants").valueStream().filter(variant -> variant.has("type"))
              .forEach(variant -> interfaces.merge(variant.get("type").asString(), className(name), (a, b) -> a + ", " + b));
        }
      });
    }
    var written = new HashSet<Path>();
    for (String name : definitions.keySet()) {
      String source = source(name);
      if (source != null) {
        written.add(write(output.resolve(packages.get(name).replace('.', '/')).resolve(className(name) + ".java"), source));
      }
    }
    written.add(write(output.resolve("org/kanjo/proof/RowVersion.java"), rowVersion(description.get("tables"))));
    written.add(write(output.resolve("org/kanjo/PlainOperations.java"), plainOperations(builders)));
    try (var files = Files.walk(output)) {
      for (Path obsolete : files.filter(file -> Files.isRegularFile(file) && !written.contains(file)).toList()) {
        Files.delete(obsolete);
      }
    }
  }

  /** Leaves an unchanged file alone, so that the compiler has nothing to do. */
  private static Path write(Path file, String source) throws IOException {
    if (!Files.exists(file) || !Files.readString(file).equals(source)) {
      Files.createDirectories(file.getParent());
      Files.writeString(file, source);
    }
    return file;
  }

  /** Starts a new file. */
  private void begin(String packageName, String name) {
    currentPackage = packageName;
    current = name;
    imports.clear();
    nestedNames.clear();
  }

  private String importLines() {
    return join(imports.stream().sorted().toList(), "", it -> "import " + it + ";\n");
  }

  private String source(String name) {
    begin(packages.get(name), name);
    JsonNode definition = definitions.get(name);
    String body = switch (definition.get("kind").asString()) {
      case "id" -> id(name, definition);
      case "struct" -> struct(name, definition);
      case "enum" -> definition.has("tag") || definition.get("variants").valueStream().anyMatch(it -> it.has("fields") || it.has("type"))
          ? sealedInterface(className(name), definition)
          : constants(name, definition);
      default -> null;
    };
    String header = "// Generated from spec/types.json.\npackage " + packages.get(name) + ";\n\nimport org.kanjo.codec.*;\n";
    return body == null ? null : header + importLines() + "\n" + body;
  }

  private String rowVersion(JsonNode tables) {
    var cases = new StringBuilder();
    tables.forEachEntry((name, table) -> {
      String type = table.get("type").asString();
      String key = table.has("key") ? join(table.get("key").valueStream().toList(), ", ", this::keyPart) : "RowId.computedKey(it)";
      boolean hasLinks = definitions.get(type).get("fields").valueStream().anyMatch(it -> it.get("name").asString().equals("links"));
      cases.append("    if (record instanceof %s it) return new RowVersion(RowId.padded(Table.%s, %s), %s);\n".formatted(type,
          name.toUpperCase(Locale.ROOT), key, hasLinks ? "it.links()" : "new Links(it.version(), it.previous(), it.transaction())"));
    });
    return """
        // Generated from spec/types.json.
        package org.kanjo.proof;

        import org.kanjo.types.*;

        /** The row of which a record is a version, and the record's links. */
        record RowVersion(RowId row, Links links) {
          static RowVersion of(LedgerRecord record) {
        %s    throw new ProofException("wrong_record", "the record is not a row of a table");
          }
        }
        """.formatted(cases);
  }

  /** Returns the expression of the bytes of one field in a row key. */
  private String keyPart(JsonNode field) {
    String value = "it" + join(field.get("path").valueStream().toList(), "", name -> "." + fieldName(name.asString()) + "()");
    String type = field.get("type").asString();
    return definitions.containsKey(type) ? "%s.CODEC.encode(%s)".formatted(type, value)
        : "RowId.bigEndian(%s, %s)".formatted(value, Integer.parseInt(type.replaceAll("\\D", "")) / 8);
  }

  private String plainOperations(JsonNode builders) {
    begin("org.kanjo", "PlainOperations");
    String methods = join(List.copyOf(builders.propertyNames()), "", name -> builder(name, builders.get(name)));
    return """
        // Generated from sdk/builders.json.
        package org.kanjo;

        %s
        /** The methods of {@link TransactionBuilder} that only put their arguments into an operation. */
        public abstract sealed class PlainOperations permits TransactionBuilder {
          final Kanjo kanjo;
          /** The wallet that pays. */
          WalletId from;

          PlainOperations(Kanjo kanjo, WalletId from) { this.kanjo = kanjo; this.from = from; }

          /** Adds any operation of the ledger. */
          public abstract TransactionBuilder add(Operation operation);
        %s}
        """.formatted(importLines(), methods);
  }

  /** Returns a method without defaults. The builder holds the paying wallet, and a Money its token. */
  private String builder(String name, JsonNode builder) {
    List<JsonNode> all = builder.get("parameters").valueStream().toList();
    String token = all.stream().filter(it -> it.get("form").asString().equals("amount") && !it.has("default")).findFirst()
        .map(it -> fieldName(it.get("name").asString()) + ".token()").orElse("token");
    List<Parameter> fields = all.stream().map(it -> parameter(it, token)).toList();
    String operation = "new %s.%s(%s)".formatted(named(builder.get("enum").asString()).name, camel(builder.get("variant").asString()),
        join(fields, ", ", Parameter::value));
    if (builder.has("wrapper")) {
      operation = "new Operation.%s(%s)".formatted(camel(builder.get("wrapper").asString()), operation);
    }
    List<Parameter> declared = fields.stream().filter(it -> it.type != null).toList();
    return "\n  /**\n   * %s\n   *\n%s   */\n  public TransactionBuilder %s(%s) {\n    return add(%s);\n  }\n".formatted(doc(builder),
        join(declared, "", it -> "   * @param " + it.name + " " + it.doc + "\n"), fieldName(name),
        join(declared, ", ", it -> it.type + " " + it.name), operation);
  }

  /** {@code token} is the expression of the operation's token. */
  private Parameter parameter(JsonNode parameter, String token) {
    String name = fieldName(parameter.get("name").asString());
    String doc = doc(parameter);
    if (name.equals("from") && parameter.has("own")) {
      return new Parameter(name, null, doc, name);
    }
    if (name.equals("token") && !token.equals(name)) {
      return new Parameter(name, null, doc, token + ".id()");
    }
    Parameter it = switch (parameter.get("form").asString()) {
      case "token" -> new Parameter(name, "Token", doc, name + ".id()");
      case "amount" -> new Parameter(name, "Money", doc, "TransactionBuilder.unitsIn(%s.id(), %s)".formatted(token, name));
      case "time" -> new Parameter(name, use("java.time.Instant"), doc, name + ".toEpochMilli()");
      case "seconds" -> new Parameter(name, use("java.time.Duration"), doc, name + ".toSeconds()");
      case "time_zone" -> new Parameter(name, use("java.time.ZoneId"), doc, "kanjo.timeZoneRule(" + name + ")");
      default -> new Parameter(name, type(parameter.get("type")).name, doc, name);
    };
    return parameter.get("type").has("option") ? new Parameter(name, it.type, doc + " May be null.", name + " == null ? null : " + it.value) : it;
  }

  private String id(String name, JsonNode definition) {
    return """
        /** %2$s */
        public final class %1$s extends Id {
          public static final String PREFIX = %3$s;
          public static final Codec<%1$s> CODEC = Codecs.bytes(16).map(bytes -> new %1$s(bytes.toArray()), id -> id).withText(%1$s::parse);

          /** Copies 16 bytes. */
          public %1$s(byte[] bytes) { super(PREFIX, bytes); }

          /** Parses the text form. */
          @com.fasterxml.jackson.annotation.JsonCreator
          public static %1$s parse(String text) { return new %1$s(decode(PREFIX, text)); }
        }
        """.formatted(name, doc(definition), definition.get("prefix"));
  }

  private String constants(String name, JsonNode definition) {
    String constants = join(definition.get("variants").valueStream().toList(), ",\n", variant -> "  /** %s */\n  %s(%s, %s, %s)".formatted(
        doc(variant), variant.get("name").asString().toUpperCase(Locale.ROOT).replace('.', '_'), variant.get("number"),
        variant.get("name"), variant.get("doc")));
    return """
        /** %2$s */
        public enum %1$s {
        %3$s;

          public static final Codec<%1$s> CODEC = VariantCodec.ofConstants(values(), %1$s::number);

          private final int number;
          private final String text;
          private final String description;

          %1$s(int number, String text, String description) { this.number = number; this.text = text; this.description = description; }

          /** Returns the byte of the binary form. */
          public int number() { return number; }

          /** Returns a sentence that explains the value. */
          public String description() { return description; }

          /** Returns the name in JSON. */
          @com.fasterxml.jackson.annotation.JsonValue
          @Override
          public String toString() { return text; }
        }
        """.formatted(name, doc(definition), constants);
  }

  private String struct(String name, JsonNode definition) {
    List<Field> fields = fields(definition);
    String members = "  public static final RecordCodec<%s> CODEC = %s;\n".formatted(name, codec(name, shape(definition), fields));
    if (fields.stream().allMatch(field -> field.fallback != null)) {
      members += "\n  /** Every field at its default. */\n  public static final %s DEFAULT = CODEC.parse(\"{}\");\n".formatted(name);
      members += join(fields, "", field -> "\n  /** Returns a copy. %s */\n  public %s with%s(%s %s) { return new %2$s(%s); }\n"
          .formatted(field.doc, name, camel(field.json), field.type.name, field.name, join(fields, ", ", Field::name)));
    }
    return record(name, doc(definition), fields, interfaces.get(name), members);
  }

  private String sealedInterface(String name, JsonNode definition) {
    List<JsonNode> variants = definition.get("variants").valueStream().toList();
    boolean isTagged = definition.has("tag");
    variants.stream().filter(it -> !(isTagged && it.has("type"))).forEach(it -> nestedNames.add(camel(it.get("name").asString())));
    List<String> permitted = new ArrayList<>();
    List<String> codecs = new ArrayList<>();
    var records = new StringBuilder();
    for (JsonNode variant : variants) {
      String codec;
      if (isTagged && variant.has("type")) {
        Type struct = type(variant.get("type"));
        permitted.add(struct.name);
        codec = struct.codec;
      } else {
        String nested = camel(variant.get("name").asString());
        List<Field> fields = variant.has("type") ? List.of(field("value", variant)) : fields(variant);
        permitted.add(name + "." + nested);
        codec = codec(nested, variant.has("type") ? "WRAPPER" : shape(definition), fields);
        records.append("\n").append(record(nested, doc(variant), fields, name, "").indent(2));
      }
      codecs.add("      new VariantCodec.Variant(%s, %s, %s)".formatted(variant.get("number"), variant.get("name"), codec));
    }
    return "/** %s */\npublic sealed interface %s permits %s {\n  Codec<%2$s> CODEC = new VariantCodec<>(%s,\n%s);\n%s}\n"
        .formatted(doc(definition), name, String.join(", ", permitted), definition.get("tag"), String.join(",\n", codecs), records);
  }

  private String record(String name, String doc, List<Field> fields, String implemented, String members) {
    String checks = join(fields, "", field -> {
      String collection = field.type.name.replaceFirst("<.*", "");
      if (collection.endsWith("List") && field.type.name.contains("<") || collection.endsWith("Map")) {
        String copy = collection + ".copyOf(" + field.name + ")";
        return "    %s = %s;\n".formatted(field.name, field.isOptional ? field.name + " == null ? null : " + copy : copy);
      }
      boolean isChecked = !field.isOptional && field.type.name.equals(field.type.boxed);
      return isChecked ? "    java.util.Objects.requireNonNull(%s, \"%<s\");\n".formatted(field.name) : "";
    });
    String parameters = join(fields, "",
        field -> " * @param %s %s%s\n".formatted(field.name, field.doc, field.isOptional ? " May be null." : ""));
    return "/**\n * %s\n *\n%s */\npublic record %s(%s)%s {\n%s%s}\n".formatted(doc, parameters, name,
        join(fields, ", ", field -> field.type.name + " " + field.name), implemented == null ? "" : " implements " + implemented, members,
        checks.isEmpty() ? "" : "\n  /** Refuses missing values and copies collections. */\n  public " + name + " {\n" + checks + "  }\n");
  }

  private static String codec(String name, String shape, List<Field> fields) {
    return "new RecordCodec<>(%s.class, RecordCodec.Shape.%s%s)".formatted(name, shape, join(fields, "", field ->
        ",\n          new RecordCodec.Field(\"%s\", %s%s)".formatted(field.json, field.type.codec,
            field.fallback == null ? "" : ", " + JSON.writeValueAsString(field.fallback.toString()) + ", " + field.omit)));
  }

  private static String shape(JsonNode definition) {
    return definition.has("deny_unknown") ? "STRICT_OBJECT" : "OBJECT";
  }

  private List<Field> fields(JsonNode owner) {
    return owner.path("fields").valueStream().map(field -> field(field.get("name").asString(), field)).toList();
  }

  private Field field(String json, JsonNode field) {
    return new Field(json, fieldName(json), type(field.get("type")), doc(field), field.get("default"),
        field.has("omit"), field.get("type").has("option"));
  }

  private Type type(JsonNode type) {
    if (type.isString()) {
      return named(type.asString());
    }
    String kind = type.propertyNames().iterator().next();
    JsonNode content = type.get(kind);
    if (kind.equals("bytes")) {
      return new Type(use("org.kanjo.types.Bytes"), "Codecs.bytes(" + content + ")");
    }
    if (kind.equals("tuple") && content.size() == 2) {
      List<Type> items = content.valueStream().map(this::type).toList();
      String pair = use("org.kanjo.types.Pair");
      return new Type(pair + "<" + join(items, ", ", Type::boxed) + ">", pair + ".codec(" + join(items, ", ", Type::codec) + ")");
    }
    Type item = type(content);
    return new Type(switch (kind) {
      case "option" -> item.boxed;
      case "list" -> use("java.util.List") + "<" + item.boxed + ">";
      case "map" -> use("java.util.Map") + "<String, " + item.boxed + ">";
      default -> throw new IllegalArgumentException("unsupported type " + type);
    }, "Codecs." + kind + "(" + item.codec + ")");
  }

  private Type named(String name) {
    String constant = "Codecs." + name.toUpperCase(Locale.ROOT);
    return switch (name) {
      case "u8", "u16", "i16", "i32" -> new Type("int", use("java.lang.Integer"), constant);
      case "u32", "u64", "i64", "wide_u64", "wide_i64" -> new Type("long", "Long", constant);
      case "bool" -> new Type("boolean", use("java.lang.Boolean"), constant);
      case "string", "EventId" -> new Type("String", "Codecs.STRING");
      case "bytes" -> new Type(use("org.kanjo.types.Bytes"), constant);
      case "Amount" -> new Type(use("java.math.BigInteger"), constant);
      case "Date" -> new Type(use("java.time.LocalDate"), constant);
      case "SignedAmount" -> new Type(use("java.math.BigInteger"), "Codecs.SIGNED_AMOUNT");
      default -> {
        if (!definitions.containsKey(name)) {
          throw new IllegalArgumentException("unknown type " + name + " in " + current);
        }
        if (definitions.get(name).get("kind").asString().equals("alias")) {
          yield type(definitions.get(name).get("type"));
        }
        String type = use(packages.get(name) + "." + className(name));
        yield new Type(type, name.equals(current) ? "Codecs.recursive(() -> " + type + ".CODEC)" : type + ".CODEC");
      }
    };
  }

  /** Imports a class and returns its simple name, unless a variant of the current type hides it. */
  private String use(String qualified) {
    String simple = qualified.substring(qualified.lastIndexOf('.') + 1);
    if (nestedNames.contains(simple)) {
      return qualified;
    }
    if (!qualified.startsWith("java.lang.") && !qualified.equals(currentPackage + "." + simple)) {
      imports.add(qualified);
    }
    return simple;
  }

  /** Avoids a clash with java.lang.Record and org.kanjo.Account. */
  private static String className(String name) {
    return Map.of("Record", "LedgerRecord", "Account", "JournalAccount").getOrDefault(name, name);
  }

  private static String fieldName(String json) {
    String name = json.charAt(0) + camel(json).substring(1);
    return SourceVersion.isKeyword(name) ? name + "_" : name;
  }

  private static String camel(String snake) {
    return Pattern.compile("(?:^|_)(.)").matcher(snake).replaceAll(match -> match.group(1).toUpperCase(Locale.ROOT));
  }

  /** Converts Markdown to Javadoc. */
  private static String doc(JsonNode item) {
    return item.path("doc").asString("").replace("&", "&amp;").replace("<", "&lt;").replace(">", "&gt;").replace("@", "&#64;")
        .replace("*/", "*&#47;").replace("\\", "&#92;").replaceAll("\\[?`([^`]*)`]?", "<code>$1</code>");
  }

  private static <T> String join(List<T> items, String separator, Function<T, String> text) {
    return items.stream().map(text).collect(Collectors.joining(separator));
  }
}
