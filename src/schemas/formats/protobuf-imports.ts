/** The imports that Confluent's serializers expect a registry to know, and therefore do not register. */
import { createRequire } from 'node:module';
import protobuf from 'protobufjs';

/** Their fields are not checked. */
const OPAQUE_MESSAGES = {
  'google.type':
    'Color Date DateTime Decimal Expr Fraction Interval LatLng LocalizedText Money PhoneNumber PostalAddress Quaternion TimeOfDay TimeZone',
  'confluent.type': 'Decimal',
};
const GOOGLE_ENUMS = ['CalendarPeriod', 'DayOfWeek', 'Month'];

function definitionsOf(file: string): protobuf.Root {
  const [, bundled] = /^(google\/protobuf\/(?:api|descriptor|source_context|type))\.proto$/.exec(file) ?? [];
  const json = bundled ? createRequire(import.meta.url)(`protobufjs/${bundled}.json`) : protobuf.common.get(file);
  const root = new protobuf.Root();
  if (json?.nested) root.addJSON(json.nested);
  else if (/^(google|confluent)\/types?\//.test(file)) {
    for (const [path, names] of Object.entries(OPAQUE_MESSAGES))
      for (const name of names.split(' ')) root.define(path).add(new protobuf.Type(name));
    for (const name of GOOGLE_ENUMS) root.define('google.type').add(new protobuf.Enum(name, {}));
  }
  return root;
}

/** Adds the types of a well-known file, except those that a reference has already defined. */
export function addKnownImport(root: protobuf.Root, file: string): void {
  const definitions = definitionsOf(file);
  for (const path of ['google.protobuf', ...Object.keys(OPAQUE_MESSAGES)])
    for (const type of definitions.define(path).nestedArray)
      if (root.define(path).get(type.name) === null) root.define(path, { [type.name]: type.toJSON() });
}
