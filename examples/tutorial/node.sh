#!/bin/sh
# Runs one of the three nodes: sh node.sh ADDRESS
exec pyro-cluster server --host "$1" --data-dir "data-$1" --log-level error \
    --expect 3 --join 10.0.0.1:9092,10.0.0.2:9092,10.0.0.3:9092 \
    --node-ca pki/ca.pem --node-cert "pki/$1.pem" --node-key "pki/$1.key" --insecure
