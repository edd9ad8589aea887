# says: missing property 'root'
tenants:
  solr: {login: {type: Digest}}
