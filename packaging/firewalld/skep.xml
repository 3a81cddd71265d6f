<?xml version="1.0" encoding="utf-8"?>
<service>
  <short>skep</short>
  <description>Managers and overlay networks of a swarm. Allow it only from the swarm's machines.</description>
  <port protocol="tcp" port="2377"/>
  <port protocol="udp" port="4799"/>
  <port protocol="udp" port="4801"/>
</service>
