/** The fields of a configuration file that say where a user's secret is. The command reads it, and never the broker. */
export const SECRET_REFERENCES = ['passwordEnv', 'passwordFile', 'passwordHashEnv', 'passwordHashFile'] as const;
