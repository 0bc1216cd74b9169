/** The imports that Confluent's serializers expect a registry to know, and therefore do not register. */
import { createRequire } from 'node:module';
import protobuf from 'protobufjs';

/** Their fields are not checked. */
const GOOGLE_MESSAGES =
  'Color Date DateTime Decimal Expr Fraction Interval LatLng LocalizedText Money PhoneNumber PostalAddress Quaternion TimeOfDay TimeZone';
const GOOGLE_ENUMS = ['CalendarPeriod', 'DayOfWeek', 'Month'];

/** `type` is a message of the file, by which a registered copy of it is recognized. */
export const CONFLUENT_FILES = [
  {
    names: ['confluent/meta.proto'],
    type: '.confluent.Meta',
    text: `syntax = "proto3"; package confluent; import "google/protobuf/descriptor.proto";
      message Meta { string doc = 1; map<string, string> params = 2; repeated string tags = 3; repeated Rule rules = 4; }
      message Rule { string name = 1; string doc = 2; string expr = 3; string sql = 4; }
      extend google.protobuf.FileOptions { Meta file_meta = 1088; }
      extend google.protobuf.MessageOptions { Meta message_meta = 1088; }
      extend google.protobuf.FieldOptions { Meta field_meta = 1088; }
      extend google.protobuf.EnumOptions { Meta enum_meta = 1088; }
      extend google.protobuf.EnumValueOptions { Meta enum_value_meta = 1088; }`,
  },
  {
    names: ['confluent/type/decimal.proto', 'confluent/types/decimal.proto'],
    type: '.confluent.type.Decimal',
    text: 'syntax = "proto3"; package confluent.type; message Decimal { bytes value = 1; uint32 precision = 2; int32 scale = 3; }',
  },
  {
    names: ['confluent/type/variant.proto'],
    type: '.confluent.type.Variant',
    text: 'syntax = "proto3"; package confluent.type; message Variant { bytes metadata = 1; bytes value = 2; }',
  },
];

function definitionsOf(file: string): protobuf.Root {
  const [, bundled] = /^(google\/protobuf\/(?:api|descriptor|source_context|type))\.proto$/.exec(file) ?? [];
  const json = bundled ? createRequire(import.meta.url)(`protobufjs/${bundled}.json`) : protobuf.common.get(file);
  const root = new protobuf.Root();
  if (json?.nested) root.addJSON(json.nested);
  else if (/^google\/types?\//.test(file)) {
    for (const name of GOOGLE_MESSAGES.split(' ')) root.define('google.type').add(new protobuf.Type(name));
    for (const name of GOOGLE_ENUMS) root.define('google.type').add(new protobuf.Enum(name, {}));
  }
  return root;
}

/** Adds the types of a well-known file, except those that a reference has already defined. */
export function addKnownImport(root: protobuf.Root, file: string): void {
  const definitions = definitionsOf(file);
  for (const path of ['google.protobuf', 'google.type'])
    for (const type of definitions.define(path).nestedArray)
      if (root.define(path).get(type.name) === null) root.define(path, { [type.name]: type.toJSON() });
}
