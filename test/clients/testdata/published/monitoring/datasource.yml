datasources: []
