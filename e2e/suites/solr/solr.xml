<?xml version="1.0" encoding="UTF-8"?>
<!-- The settings of a node. What differs between nodes comes from system properties. -->
<solr>
  <solrcloud>
    <str name="zkHost">${servers}</str>
    <int name="zkClientTimeout">15000</int>
    <str name="host">127.0.0.1</str>
    <int name="hostPort">${port}</int>
    <str name="hostContext">solr</str>
    <str name="zkCredentialsProvider">${zkCredentialsProvider:org.apache.solr.common.cloud.DefaultZkCredentialsProvider}</str>
    <str name="zkACLProvider">${zkACLProvider:org.apache.solr.common.cloud.DefaultZkACLProvider}</str>
    <str name="zkCredentialsInjector">${zkCredentialsInjector:org.apache.solr.common.cloud.DefaultZkCredentialsInjector}</str>
  </solrcloud>
</solr>
