apiVersion: v2
name: rmq
description: Message broker for the clients of Apache RocketMQ 4 and 5, without a JVM
type: application
version: 0.2.0
appVersion: "0.2.0"
# Pods get their broker number from the label apps.kubernetes.io/pod-index.
kubeVersion: ">=1.28.0-0"
keywords: [rocketmq, message-queue, broker]
