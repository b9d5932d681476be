component_versions: {tikv: v8.5.4}
pd_servers: [{host: pd.invalid}]
tikv_servers: [{host: kv1.invalid}, {host: kv2.invalid}, {host: kv3.invalid}]
