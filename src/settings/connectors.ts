/** The `connectors` setting. It holds the definitions as JSON; src/connectors checks them. */
import { isRecord, tryParseJson } from '../base/json.ts';
import { type Parser, secretSetting } from './parsers.ts';

const definitions: Parser<string> = {
  allowed: 'a YAML or JSON map of names and definitions',
  parse: (given) => {
    const map = typeof given === 'string' ? tryParseJson(given || '{}') : (given ?? {});
    if (!isRecord(map)) return undefined;
    return Object.keys(map).length === 0 ? '' : JSON.stringify(map);
  },
};

export const connectorRules = {
  connectors: secretSetting(
    'Connectors and rules by name. Changes in the settings file apply without a restart.',
    definitions,
  ),
};
